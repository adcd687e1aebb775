#include "tools/dust/run/other_programs.h"

#include <string.h>

#include "ext/sql/program_host.h"
#include "tools/dust/cli/ready.h"

bool other_program_is_stopping(const char *path, uint64_t member)
{
    enum { MEMBER, IS_SELF, STATE = 3 };
    struct rows programs = {.columns = PROGRAMS_COLUMNS};
    bool is_known = ready_fetch(path, "dust_programs", &programs), is_stopping = false;

    for (size_t i = 0; is_known && i < programs.n; i++) {
        const struct cell *row = &programs.cells[i * PROGRAMS_COLUMNS];

        if ((uint64_t)cell_get_int(&row[MEMBER]) == member && cell_get_int(&row[IS_SELF]) == 0) {
            is_stopping = row[STATE].type == CELL_TEXT && strcmp(row[STATE].text, "stopping") == 0;
        }
    }
    rows_free(&programs);
    return is_stopping;
}
