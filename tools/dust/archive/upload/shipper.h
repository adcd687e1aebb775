/* shipper - the thread that copies the member's log to one target. See shipper.c. */
#ifndef DUST_TOOLS_ARCHIVE_SHIPPER_H
#define DUST_TOOLS_ARCHIVE_SHIPPER_H

/* `destination` is a struct destination. It returns when the archiver stops. */
void *shipper_run(void *destination);

#endif
