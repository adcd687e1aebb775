/* upgrade - with --upgrade, the last machine runs a release without FEATURE_RENAMES until its process is first started
 * again. No member may apply a rename while that process is a member. */
#ifndef DUST_TESTS_SIM_UPGRADE_H
#define DUST_TESTS_SIM_UPGRADE_H

#include <stdbool.h>

extern bool upgrade_is_used;

#endif
