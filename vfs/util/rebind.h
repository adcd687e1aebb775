/* rebind - make calls of a shared library's function reach another function, in a process that is already running.
 *
 * LD_PRELOAD does that for a library that is there from the start. An extension comes later, so it changes what the
 * dynamic linker has written: the slots of each object's global offset table, and the address in the symbol table, from
 * which later lookups are answered. Each change is one aligned store, so other threads may call the function meanwhile.
 * No code is changed. A page that the system does not allow to be written stays as it is, and so does a slot that
 * another tool has redirected. One thread at a time. */
#ifndef DUST_VFS_REBIND_H
#define DUST_VFS_REBIND_H

/* The first definition of a function, or NULL. Unlike dlsym(), it never returns a stub in the executable. */
void *rebind_find(const char *name);

/* Redirect the calls of the one object that contains this address. */
void rebind_in(const void *address, const char *name, void *replacement);

/* Redirect the calls of all objects, also of those that are loaded later, and the answers of dlsym(). A pointer that
 * was stored in a variable before keeps its value. */
void rebind_everywhere(const char *name, void *replacement);

/* The object that contains an address: 0 for the executable, more for a shared library, -1 if there is none. */
int rebind_object_number(const void *address);

#endif
