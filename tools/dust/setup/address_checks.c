#include "tools/dust/setup/address_checks.h"

#include <poll.h>
#include <string.h>

#include "tools/dust/cli/connect.h"
#include "tools/dust/cli/query.h"
#include "tools/dust/cli/ready.h"
#include "tools/dust/common/address_values.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/run/address.h"
#include "tools/dust/run/floating_ip.h"
#include "tools/dust/setup/dialog.h"
#include "vfs/util/clock.h"

#define NEWS_MS 6000U /* for the word that another machine has just been given the address */
#define LOOK_MS 200

const char *address_checks_list(const struct config *flags)
{
    const char *list = "";

    for (const struct config_line *line = flags->lines; line < flags->lines + flags->n; line++) {
        if (line->name != NULL && line->value != NULL && strcmp(line->name, "--address") == 0) {
            list = formatted("%s%s ", list, unquoted(line->value));
        }
    }
    return list;
}

/* The operator may have added the address on the machine that runs the application first. That one then answers for it. */
static bool is_clusters_address(const struct installation *in, const char *value)
{
    static const char sql[] = "SELECT member FROM temp.dust_starts WHERE member != dust_id() AND "
                              "instr(' ' || (status ->> '" ADDRESSES_VALUE "') || ' ', ' ' || ? || ' ')";
    uint64_t until_ms = clock_ms() + NEWS_MS;
    struct floating_ip ip;
    char *member = NULL;
    sqlite3 *db = NULL;

    if (!installation_has_member(in) || ready_host_pid(installation_member(in)) == 0 || !floating_ip_read(value, &ip) ||
        open_running(in->request, installation_member(in), &db) != EXIT_OK) {
        sqlite3_close(db);
        return false;
    }
    while ((member = one_text(db, sql, ip.text)) == NULL && clock_ms() < until_ms) {
        poll(NULL, 0, LOOK_MS);
    }
    sqlite3_close(db);
    return formatted("%z", member)[0] != '\0';
}

static int check_one(const struct installation *in, const char *value, const char *known)
{
    if (address_check(value) != EXIT_OK) {
        return EXIT_USAGE;
    }

    /* A container may lack these rights even for root. The unit would then lack them too. */
    if (in->unit.name != NULL && address_check_privilege() != EXIT_OK) {
        return EXIT_FAILED;
    }
    if (!is_among(value, known) && address_is_answered_elsewhere(value) && !is_clusters_address(in, value)) {
        return complain(EXIT_FAILED, "another host has the address %s. Give --address a free one", value);
    }
    return EXIT_OK;
}

int address_checks_run(const struct installation *in, const char *known)
{
    int rv = EXIT_OK;

    for (unsigned i = 0; rv == EXIT_OK && !in->only_votes && i < in->flags.n; i++) {
        const struct config_line *line = &in->flags.lines[i];

        if (line->name != NULL && line->value != NULL && strcmp(line->name, "--address") == 0) {
            rv = check_one(in, unquoted(line->value), known);
        }
    }
    return rv;
}
