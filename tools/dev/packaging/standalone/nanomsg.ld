/* For a partial link of nanomsg: gathers its variables in one section, which raft/net/nanomsg_fork.c saves and restores.
 * Constants that need relocation stay outside it, so that they remain read-only. */
SECTIONS
{
    .data.rel.ro : { *(.data.rel.ro .data.rel.ro.*) }
    nanomsg_variables : { *(.data .data.* .bss .bss.* COMMON) }
}
