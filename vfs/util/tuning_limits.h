/* tuning_limits - the largest values of the settings in ext/member/tuning.h. The `dust` command checks them too. */
#ifndef DUST_VFS_UTIL_TUNING_LIMITS_H
#define DUST_VFS_UTIL_TUNING_LIMITS_H

#define CHECKPOINT_AGE_MAX_MS 86400000u   /* one day */
#define SCRUB_RATE_MAX_KIB 102400u        /* per second */
#define SCRUB_INTERVAL_MAX_MS 2592000000u /* 30 days */

#endif
