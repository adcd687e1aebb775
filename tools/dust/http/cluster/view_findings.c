#include "tools/dust/http/cluster/view_findings.h"

#include "tools/dust/common/relative_path.h"
#include "tools/dust/doctor/findings/findings.h"
#include "vfs/util/err.h"

/* Gives the doctor one cell of the view's tables as text, or NULL if there is none. */
static const char *value(void *view, enum fact_table table, size_t row, const char *column)
{
    const struct view *v = view;
    const json_object *const tables[FACT_TABLES] = {[FACTS_MEMBERS] = v->members,
        [FACTS_HEALTH] = v->health,
        [FACTS_ARCHIVES] = v->archives,
        [FACTS_DATABASES] = v->databases,
        [FACTS_PROGRAMS] = v->programs,
        [FACTS_FEEDS] = v->feeds,
        [FACTS_LOCKS] = v->locks,
        [FACTS_REPORTS] = v->reports,
        [FACTS_STARTS] = v->starts};
    const json_object *rows = tables[table];
    const json_object *object = table == FACTS_STATUS ? v->status : json_object_array_get_idx(rows, row);

    return json_object_get_string(json_object_object_get(object, column));
}

void view_examine(struct view *v, const struct server *server, struct findings *out)
{
    char home[REAL_PATH_SIZE];
    const char *first = server->path, *path = is_directory_member(first) ? parent_path(first, home) : first;

    findings_examine(
        &(struct facts){.path = path, .first = first, .is_public = true, .value = value, .tables = v}, out);
    server->options.examine_files(path, first, field_int(v->status, "id"), out);
}

/* Runs the doctor's checks on a view, and returns the findings as a JSON array. */
json_object *view_findings(struct view *v, const struct server *server)
{
    struct findings found = {.n = 0};
    json_object *array;

    view_examine(v, server, &found);
    array = found.is_incomplete ? NULL : json_object_new_array();
    for (size_t i = 0; i < found.n; i++) {
        const struct finding *f = &found.list[i];
        json_object *object = append(array, json_object_new_object());

        text_mend(f->problem); /* a file's name can be in any encoding */
        text_mend(f->advice);
        text_mend(f->command);
        put_text(object, "level", finding_level_name(f->level));
        put_text(object, "check", finding_check_name(f->check));
        put(object, "member", f->member != 0 ? json_object_new_int64(f->member) : NULL);
        put_text(object, "problem", f->problem);
        put_text(object, "advice", f->advice);
        put_text(object, "command", f->command);
    }
    findings_free(&found);
    return array;
}
