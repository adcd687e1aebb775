/* opener - tells the library that it is in the `dust` command, all of whose connections are dust's own (first_use.h).
 *
 * The command defines the variable, and sets it while no other thread opens a file. In any other program it does not exist. Unlike a
 * variable of the environment, it does not pass to a program that the command runs. */
#ifndef DUST_EXT_MEMBER_OPENER_H
#define DUST_EXT_MEMBER_OPENER_H

/* OPENER_READER is a command that only reads. Its opens create no member and no database, as if they were read-only. */
enum opener { OPENER_PROGRAM, OPENER_COMMAND, OPENER_RUN, OPENER_READER };

extern enum opener dust_opener __attribute__((weak, visibility("default")));

#endif
