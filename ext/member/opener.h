/* opener - tells the library that it is in the `dust` command, all of whose connections are dust's own (first_use.h).
 *
 * The command defines the variable, and sets it while no other thread opens a file. In any other program it does not exist. Unlike a
 * variable of the environment, it does not pass to a program that the command runs. */
#ifndef DUST_EXT_MEMBER_OPENER_H
#define DUST_EXT_MEMBER_OPENER_H

#include <stdint.h>

/* OPENER_READER is a command that only reads. Its opens create no member and no database, as if they were read-only. */
enum opener { OPENER_PROGRAM, OPENER_COMMAND, OPENER_RUN, OPENER_READER };

extern enum opener dust_opener __attribute__((weak, visibility("default")));

/* The command defines this too (tools/dust/run/files/creation.c). Its member calls it before it creates or imports the database at `path`.
 * It returns one of dust's codes. If *token is 0, it may set it to the lock's token, which then fences the creation. Any
 * thread but the event loop's. */
struct err;
extern int dust_check_creation(const char *first, const char *path, uint64_t *token, struct err *e)
    __attribute__((weak, visibility("default")));

#endif
