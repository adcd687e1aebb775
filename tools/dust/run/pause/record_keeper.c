#include "tools/dust/run/pause/record_keeper.h"

#include "raft/identity/member.h"
#include "tools/dust/cli/query.h"
#include "tools/dust/common/put_back.h"
#include "tools/dust/run/pause/copied_log.h"
#include "tools/dust/run/pause/hand_out.h"
#include "vfs/format/lineage.h"
#include "vfs/util/clock.h"

#define STORED_INDEX "SELECT value FROM temp.dust_status WHERE name = 'stored_index'"
#define REFUSING_ARCHIVES "SELECT count(*) FROM temp.dust_archives WHERE state = 'refused'"
#define CAUGHT_UP "SELECT value FROM temp.dust_status WHERE name = 'caught_up'"
#define ACCEPTED_MS 4000U
#define VOTERS "FROM temp.dust_members WHERE role = 'voter'"
#define ACCEPTING_ARCHIVES "SELECT count(*) FROM temp.dust_archives WHERE archived_index > 0 AND state != 'refused'"

static struct {
    const char *first;
    bool is_on;
    bool is_saved; /* with this index, and with what the archives last said */
    bool has_caught_up;
    uint64_t started_ms;
    int64_t index;
    struct outside_record record;
} keeper;

static void note_archive(bool accepts)
{
    struct outside_record *record = &keeper.record;

    keeper.is_saved = keeper.is_saved && record->has_archive == accepts && record->may_continue == accepts;
    record->has_archive = record->may_continue = accepts;
}

/* Returns false if the member has not answered. */
static bool ask_member(sqlite3 *member)
{
    struct outside_record *record = &keeper.record;
    int64_t index = one_int(member, STORED_INDEX, -1);
    int64_t n_voters = one_int(member, "SELECT count(*) " VOTERS, 0);
    int64_t n_other_voters = one_int(member, "SELECT count(*) " VOTERS " AND id != dust_id()", -1);
    struct pause_peers peers = record->peers;

    hand_out_note_peers(member, keeper.first, &peers);
    if (index < 0 || n_voters == 0 || n_other_voters < 0 || (n_other_voters != 0 && peers.others[0] == '\0')) {
        return false;
    }
    keeper.is_saved = keeper.is_saved && index == keeper.index;
    keeper.index = index;
    keeper.has_caught_up = one_int(member, CAUGHT_UP, 0) != 0;
    if (one_int(member, REFUSING_ARCHIVES, 0) != 0) {
        note_archive(false);
    } else if (one_int(member, ACCEPTING_ARCHIVES, 0) != 0) {
        note_archive(true);
    }
    record->has_databases = one_int(member, "SELECT count(*) " APPLICATIONS_DATABASES, 0) != 0;
    record->n_other_voters = (unsigned)n_other_voters;
    record->majority = (unsigned)n_voters / 2 + 1;
    record->peers = peers;
    return true;
}

static void save(void)
{
    int rv = put_back_raise_serial(keeper.first, &keeper.record, NULL);

    keeper.is_saved = rv == DUST_OK;
    keeper.is_on = rv != DUST_REFUSED;
}

/* Makes the record that of this member. A cluster that continues the recorded one has its archive. */
static void take_record_over(const struct member *self)
{
    struct outside_record *record = &keeper.record;
    bool is_same_cluster = vid_equal(&self->cluster, &record->cluster);

    if (!is_same_cluster && !lineage_continues(&self->cluster, &record->cluster)) {
        record->has_archive = false;
        record->may_continue = !put_back_has_copied_files(keeper.first);
    }
    if (!is_same_cluster || self->id != record->member) {
        outside_record_forget(keeper.first);
        record->majority = 0;
    }
    record->is_final = false;
    record->cluster = self->cluster;
    record->member = self->id;
    record->starts = self->starts;
    record->serial = put_back_serial(keeper.first);
}

void record_keeper_start(const char *first, const char *replicated, bool archives)
{
    char found_in[PATH_MAX];
    struct member self;

    keeper.first = first;
    keeper.started_ms = clock_ms();
    if (member_load(DATA_DIR(first), &self, NULL) != DUST_OK) {
        return;
    }
    (void)outside_record_load(first, &keeper.record);
    take_record_over(&self);

    /* The archive may accept this cluster before the next look, and a pause or a crash may prevent that look. */
    if (archives && keeper.record.may_continue) {
        keeper.record.has_archive = true;
    }
    snprintf(found_in, sizeof found_in, "%s", keeper.record.folder);
    if (!outside_record_choose_folder(first, replicated, keeper.record.folder)) {
        keeper.record.folder[0] = '\0';
    }

    /* A record that is not kept current must not be found first. */
    if (strcmp(found_in, keeper.record.folder) != 0) {
        outside_record_forget(first);
    }
    keeper.is_on = true;
}

void record_keeper_look(sqlite3 *member)
{
    bool had_caught_up = keeper.has_caught_up;

    if (keeper.is_on && !pause_record_exists(keeper.first) && ask_member(member) && !keeper.is_saved) {
        save();
    }

    /* A copy may catch up just before the others refuse it, but not seconds before. */
    if (had_caught_up && clock_ms() >= keeper.started_ms + ACCEPTED_MS) {
        copied_log_discard(keeper.first);
    }
}

void record_keeper_finish(void)
{
    if (keeper.is_on && keeper.record.majority != 0) {
        keeper.record.is_final = true;
        save();
    }
}
