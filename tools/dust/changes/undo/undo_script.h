/* undo_script - what a printed undo has before and after the statements that it shares with --apply. */
#ifndef DUST_TOOLS_CHANGES_UNDO_UNDO_SCRIPT_H
#define DUST_TOOLS_CHANGES_UNDO_UNDO_SCRIPT_H

#include "tools/dust/changes/undo/attempt.h"

/* `known` has the conflicts that there are while the script is printed. */
void undo_script_begin(struct attempt *a, const struct undo_outcome *known);
void undo_script_end(struct attempt *a, const struct undo_outcome *known);

#endif
