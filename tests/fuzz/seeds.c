/* Makes the inputs that fuzzing begins with, by dust's own encoders, for every target: FOLDER/NAME/seed-N.
 *
 *     seeds FOLDER
 *
 * The folders must exist. How each target reads its input stands at the top of its file. */
#include <sqlite3.h>

#include "ext/member/option_table.h"
#include "raft/identity/bootstrap_file.h"
#include "raft/identity/label.h"
#include "raft/identity/member.h"
#include "raft/identity/shape.h"
#include "raft/identity/shared_rights.h"
#include "raft/identity/start_record.h"
#include "raft/net/bundle.h"
#include "raft/net/channel.h"
#include "raft/net/fetch.h"
#include "raft/net/health_line.h"
#include "raft/net/probe.h"
#include "raft/net/roster.h"
#include "raft/net/wire.h"
#include "raft/storage/batch.h"
#include "raft/storage/descriptor.h"
#include "raft/storage/envelope.h"
#include "raft/storage/listing.h"
#include "raft/storage/names_file.h"
#include "raft/storage/snapshot.h"
#include "raft/storage/termfile.h"
#include "tests/fuzz/data_dir_files.h"
#include "tests/fuzz/fuzz.h"
#include "tests/fuzz/view_steps.h"
#include "tools/dust/archive/format/manifest.h"
#include "tools/dust/run/view/view.h"
#include "tools/dust/run/view/wal_index.h"
#include "vfs/disk/pair.h"
#include "vfs/format/delta.h"
#include "vfs/format/entry.h"
#include "vfs/format/lock_table.h"
#include "vfs/format/mark.h"
#include "vfs/format/new_header.h"
#include "vfs/ipc/link.h"

static const char *folder;

/* ---- an input in the making ---- */

static uint8_t buf[1 << 16];
static size_t len;

static void begin(unsigned first)
{
    buf[0] = (uint8_t)first;
    len = 1;
}

static void add(const void *data, size_t n)
{
    check(len + n <= sizeof buf);
    if (n != 0) {
        memcpy(buf + len, data, n);
    }
    len += n;
}

static void add_number(uint64_t v, unsigned n)
{
    check(len + n <= sizeof buf);
    le_put(buf + len, v, n);
    len += n;
}

static void save(const char *target)
{
    static const char *last = "";
    static unsigned number;
    char path[4096];
    FILE *f;

    number = strcmp(last, target) == 0 ? number + 1 : 0;
    last = target;
    snprintf(path, sizeof path, "%s/%s/seed-%02u", folder, target, number);
    f = fopen(path, "wb");
    if (f == NULL || fwrite(buf, 1, len, f) != len || fclose(f) != 0) {
        perror(path);
        exit(1);
    }
}

/* ---- wire ---- */

static const struct wire_head head = {.cluster = {1, 2, 3}, .from = 7, .to = 9, .boot = 99, .address = "10.0.0.1:4001"};

static void save_message(const struct raft_message *m)
{
    for (unsigned right = 0; right < 2; right++) {
        begin(right);
        wire_raft_put(&head, m, buf + 1);
        len += wire_raft_size(&head, m);
        save("wire");
    }
}

static void save_note(const struct note *note)
{
    for (unsigned right = 0; right < 2; right++) {
        begin(right);
        wire_note_put(&head, note, buf + 1);
        len += wire_note_size(&head, note);
        save("wire");
    }
}

static void wire_seeds(void)
{
    uint8_t payload[24] = {1, 2, 3};
    struct raft_entry entries[] = {
        {.term = 3, .type = RAFT_COMMAND, .buf = {payload, 24}},
        {.term = 3, .type = RAFT_BARRIER, .buf = {payload, 8}},
        {.term = 4, .type = RAFT_CHANGE, .buf = {payload, 16}},
    };
    struct raft_message m = {.type = RAFT_IO_APPEND_ENTRIES};
    struct note note = {.kind = 3, .req = 5};

    m.append_entries = (struct raft_append_entries){
        .term = 4, .prev_log_index = 10, .prev_log_term = 3, .leader_commit = 9, .entries = entries, .n_entries = 3};
    save_message(&m);
    m.append_entries.n_entries = 0;
    save_message(&m);
    m = (struct raft_message){.type = RAFT_IO_APPEND_ENTRIES_RESULT};
    m.append_entries_result.term = 4;
    m.append_entries_result.last_log_index = 12;
    save_message(&m);
    m = (struct raft_message){.type = RAFT_IO_REQUEST_VOTE};
    m.request_vote.term = 5;
    m.request_vote.candidate_id = 7;
    m.request_vote.pre_vote = true;
    save_message(&m);
    m = (struct raft_message){.type = RAFT_IO_REQUEST_VOTE_RESULT};
    m.request_vote_result.term = 5;
    m.request_vote_result.vote_granted = true;
    libraft_set_pre_vote(&m.request_vote_result, raft_tribool_true);
    save_message(&m);
    m = (struct raft_message){.type = RAFT_IO_INSTALL_SNAPSHOT};
    raft_configuration_init(&m.install_snapshot.conf);
    check(raft_configuration_add(&m.install_snapshot.conf, 1, "10.0.0.1:4001", RAFT_VOTER) == 0);
    check(raft_configuration_add(&m.install_snapshot.conf, 2, "[::1]:4002", RAFT_SPARE) == 0);
    m.install_snapshot.last_index = 100;
    m.install_snapshot.data = (struct raft_buffer){payload, 24};
    save_message(&m);
    raft_configuration_close(&m.install_snapshot.conf);
    m = (struct raft_message){.type = RAFT_IO_TIMEOUT_NOW};
    m.timeout_now.term = 5;
    save_message(&m);
    save_note(&note);
    note = (struct note){.kind = 12,
        .code = -3,
        .term = 4,
        .req = 1,
        .num = {1, 2, 3, 4, 5, 6, 7, 8},
        .text = "hello",
        .text_len = 5,
        .data = payload,
        .data_len = sizeof payload};
    memset(note.id, 0x11, sizeof note.id);
    save_note(&note);
    note.database = 42;
    save_note(&note);
    save_note(&(struct note){.kind = 3, .database = 1});
}

/* ---- entry ---- */

static struct sealed *sealed_of(size_t part_max, const char *sql, unsigned n_pages)
{
    struct entry_meta meta = {.parent = {{9, 9}},
        .origin = 2,
        .origin_seq = 17,
        .page_size = 512,
        .n_pages_after = n_pages + 1,
        .sql = sql,
        .sql_len = strlen(sql)};
    uint8_t page[512], old[512] = {1};
    struct sealed *out;
    struct seal s;

    check(seal_begin(&s, &meta, part_max, NULL) == DUST_OK);
    for (uint32_t i = 1; i <= n_pages; i++) {
        memset(page, 0, sizeof page);
        for (unsigned k = 0; k < (i % 3 == 0 ? 512u : 10u); k++) {
            page[k] = (uint8_t)(k * 7 + i);
        }
        check(seal_page(&s, i, page, i % 2 ? NULL : old, NULL, NULL) == DUST_OK);
    }
    check(seal_finish(&s, &out, NULL) == DUST_OK);
    return out;
}

static void entry_seeds(void)
{
    static const size_t part_max[] = {ENTRY_PART_MAX, 1200, 700};

    for (unsigned i = 0; i < 3; i++) {
        struct sealed *s = sealed_of(part_max[i], i == 1 ? "" : "UPDATE t SET a = 1", 2 + i);

        for (uint32_t k = 0; k < s->n_parts; k++) {
            begin(0);
            add(s->parts[k].data, s->parts[k].len);
            save("entry");
            begin(1);
            add(s->parts[k].data, (size_t)le_get(s->parts[k].data + 8, 4));
            save("entry");
        }
        begin(2);
        for (uint32_t k = 0; k < s->n_parts; k++) {
            size_t used = (size_t)le_get(s->parts[k].data + 8, 4);

            add_number(used, 2);
            add(s->parts[k].data, used);
        }
        save("entry");
        sealed_free(s);
    }
    for (unsigned i = 0; i < 6; i++) { /* a description */
        begin(3);
        for (unsigned k = 0; k < 150; k++) {
            add_number(k * (i + 5) >> 2, 1);
        }
        save("entry");
    }
    for (unsigned seq = 32; seq < 36; seq++) { /* with a token, and with or without a time and a table of locks */
        begin(3);
        for (unsigned k = 0; k < 3 + 2 * 8 + 16; k++) { /* unchanged pages, and the parent */
            add_number(0, 1);
        }
        add_number(2, 8);
        add_number(seq, 8);
        add("\6VACUUM", 7);
        save("entry");
    }
}

/* ---- delta ---- */

static void delta_seeds(void)
{
    static const uint32_t sizes[] = {64, 128, 192, 512, 1024, 4096, 16384, 65536};
    static uint8_t old[65536], new[65536], out[65536];

    for (unsigned i = 0; i < 8; i++) {
        memset(new, 0, sizeof new);
        new[0] = 1;
        memset(new + 20, 7, 20);
        new[sizes[i] - 1] = 3;
        begin(i << 2 | 1);
        add_number(0, 1);
        add(out, delta_encode(old, new, sizes[i], out));
        save("delta");
        for (unsigned zeros = 0; zeros < 4; zeros += 2) {
            begin(i << 2 | zeros);
            add_number(200, 1);
            for (unsigned k = 0; k < 4; k++) {
                add_number(sizes[i] / 5 * k, 2);
                add_number(k, 1);
                add("abcdef", k + 1);
            }
            save("delta");
        }
    }
}

/* ---- member, address, roster, mark ---- */

static void member_seeds(void)
{
    char dir[] = "/tmp/dust-seeds-XXXXXX", path[64], *last;
    struct member m = {.cluster = {{1, 2}}, .id = 7, .address = "10.0.0.1:4001", .bind = "[::]:0", .page_size = 4096};
    size_t n;
    FILE *f;

    check(mkdtemp(dir) != NULL);
    snprintf(path, sizeof path, "%s/member", dir);
    for (unsigned i = 0; i < 3; i++) {
        m.role = i == 1 ? MEMBER_STANDBY : MEMBER_VOTER;
        m.promotion = i == 2 ? 33 : 0;
        m.file_version.b[3] = (uint8_t)i;
        m.file_index = i * 1000;
        m.prior_version.b[5] = i == 2;
        m.prior_index = i == 2 ? 900 : 0;
        m.refused = i == 2;
        m.starts = i * 3;
        m.n_seen = i;
        m.seen[0].id = 1;
        m.seen[0].starts = 4;
        m.seen[1].id = 9;
        m.seen[1].starts = 1;
        check(member_save(dir, &m, NULL) == DUST_OK);
        f = fopen(path, "rb");
        check(f != NULL);
        begin(0);
        n = fread(buf + 1, 1, sizeof buf - 2, f);
        fclose(f);
        len += n;
        buf[len] = '\0';
        save("member");
        last = strstr((char *)buf + 1, "checksum=");
        check(last != NULL);
        buf[0] = 1;
        len = (size_t)(last - (char *)buf);
        save("member");
    }
    remove(path);
    remove(dir);
    begin(1);
    add("format=2\n", 9);
    save("member");
    begin(2);
    add(m.cluster.b, 16);
    add(m.file_version.b, 16);
    add_number(m.id, 8);
    add_number(m.file_index, 8);
    add_number(m.page_size, 4);
    add_number(0, 1);
    add(m.address, 64);
    add(m.bind, 64);
    save("member");
}

static void sums_seeds(void)
{
    static const uint8_t zeros[4096];

    for (unsigned choices = 0; choices < 32; choices++) {
        begin((uint8_t)choices);
        add_number(4 * 520, 2); /* see read_n_pages in fuzz_sums.c */
        add_number(2 * 4096, 2);
        add(zeros, sizeof zeros);
        for (uint64_t i = 1; i <= 512; i++) {
            add_number(i * 1000003, 8);
        }
        add(zeros, 48);
        for (uint64_t i = 1; i < 4; i++) {
            add_number(i * 170, 8); /* page number, sum */
            add_number(i, 8);
        }
        save("sums");
    }
}

static void address_seeds(void)
{
    static const char *const texts[] = {"10.0.0.1:4001", "localhost:0", "[::1]:65535", "[fd00::1:2]:80",
        "[::ffff:127.0.0.1]:1", "0.0.0.0:1", "[::]:1", "example.org:80", "1.2.3.4", "[::1", "::1:80", ":80",
        "1.2.3.4:65536", "[2001:db8:1111:2222:3333:4444:5555:6666]:12345",
        "a-very-long-name-that-goes-on-and-on-until-no-address-could-be-that-long-and-then-some-more.example.org:80",
        "App_DB-0.db.default.svc.cluster.local.:4001", "0x7f.1:80"};

    for (unsigned i = 0; i < sizeof texts / sizeof *texts; i++) {
        len = 0;
        add(texts[i], strlen(texts[i]));
        save("address");
    }
}

static void text_seeds(const char *target, const char *const *texts)
{
    for (; *texts != NULL; texts++) {
        len = 0;
        add(*texts, strlen(*texts));
        save(target);
    }
}

static void http_request_seeds(void)
{
    static const char *const durations[] = {"0", "1.5s", "-1m30s", "+.5h", "2562047h47m16.854775807s", "3\xc2\xb5s2ns", NULL};
    static const char *const bodies[] = {
        "[\"CREATE TABLE t(a, b)\", [\"INSERT INTO t VALUES(?, ?)\", 7, null], \"\"]",
        "[[\"SELECT :x, @y\", {\"x\": true, \"y\": [0, 255]}, \" x'00fF' \", \"\\u0000\\ud83d\\ude00\xc3\xa9\"]]",
        "[[\"?\", 9223372036854775807, -9223372036854775809, 18446744073709551616, 1.5e-7, -0.0, 1e21]]",
        "[[\"?\", \"2024-02-29 03:04:05.120+05:30\", \"2024-01-02T03:04Z\", -1700000000250]]",
        "[\"/* a */ WITH x(a) AS (SELECT ';') DELETE FROM [t]; -- b\", \"PRAGMA main.\\\"synchronous\\\"=0\"]",
        "[\"BEGIN\", \"ROLLBACK TO s\", \"PRAGMA user_version(1)\", \"VACUUM\", \"END\"]",
        ("{\"request\": {\"transaction\": true, \"statements\": [{\"sql\": \"?\", \"parameters\": [{\"Integer\": 1}, "
         "{\"Real\": 1.5}, {\"Text\": \"a\"}]}]}}"),
        "[[\"?\", [[[[[1]]]]], 1e999, {\"a\": {}}]]", NULL};

    text_seeds("duration", durations);
    text_seeds("body", bodies);
}

static void pipeline_seeds(void)
{
    static const char *const texts[] = {
        ("0{\"baton\": null, \"requests\": [{\"type\": \"execute\", \"stmt\": {\"sql\": \"SELECT ?, ?, ?, :a\", "
         "\"want_rows\": false, \"args\": [{\"type\": \"null\"}, {\"type\": \"integer\", \"value\": "
         "\"-9223372036854775808\"}, {\"type\": \"float\", \"value\": 1.5e-7}], \"named_args\": [{\"name\": "
         "\":a\", \"value\": {\"type\": \"text\", \"value\": \"a\\u0000\"}}]}}, {\"type\": \"close\"}, {\"type\": "
         "\"get_autocommit\"}]}"),
        ("1{\"baton\": \"abc\", \"batch\": {\"steps\": [{\"stmt\": {\"sql\": \"?\", \"args\": [{\"type\": "
         "\"blob\", \"base64\": \"AP8=\"}, {\"type\": \"blob\", \"base64\": \"AA\"}, {\"type\": \"float\", "
         "\"value\": -9e999}, {\"type\": \"float\", \"value\": 3}]}}, {\"condition\": {\"type\": \"error\", "
         "\"step\": 0}, \"stmt\": {\"sql_id\": 7}}]}}"),
        ("2{\"baton\": \"\", \"requests\": [{\"type\": \"batch\", \"batch\": {\"steps\": [{\"stmt\": {\"sql\": "
         "\"COMMIT\"}}, {\"condition\": {\"type\": \"or\", \"conds\": [{\"type\": \"not\", \"cond\": {\"type\": "
         "\"ok\", \"step\": 0}}, {\"type\": \"and\", \"conds\": [{\"type\": \"is_autocommit\"}, {\"type\": "
         "\"ok\", \"step\": 0}]}]}, \"stmt\": {\"sql\": \"ROLLBACK\"}}]}}]}"),
        ("s{\"requests\": [{\"type\": \"execute\", \"stmt\": {\"sql\": \"PRAGMA main.cache_size = 10; SELECT "
         "1\"}}, {\"type\": \"execute\", \"stmt\": {\"sql\": \"pragma A(1)\"}}, {\"type\": \"execute\", \"stmt\": "
         "{\"sql\": \"PRAGMA b=on\"}}]}"),
        "4{\"requests\": [{\"type\": \"sequence\", \"sql\": \"DELETE FROM t\\u0000 WHERE a\"}]}",
        "3{\"batch\": {\"steps\": [{\"condition\": {\"type\": \"ok\", \"step\": 0}, \"stmt\": {\"sql\": \"\"}}]}}",
        NULL};
    static const char storing[] =
        "{\"requests\": [{\"type\": \"store_sql\", \"sql_id\": 1, \"sql\": \"SELECT 1\"}, {\"type\": "
        "\"store_sql\", \"sql_id\": 2, \"sql\": \"SELECT 22\"}, {\"type\": \"store_sql\", \"sql_id\": 1, "
        "\"sql\": \"\"}, {\"type\": \"describe\", \"sql_id\": 1}, {\"type\": \"close_sql\", \"sql_id\": 100}, "
        "{\"type\": \"sequence\", \"sql_id\": 2}]}";

    text_seeds("pipeline", texts);
    for (const char *selector = "0nb"; *selector != '\0'; selector++) {
        begin((uint8_t)*selector);
        add(storing, strlen(storing));
        save("pipeline");
    }
}

static void bundle_seeds(void)
{
    static const char text[] = "one that is no message, but as long as one is";
    static const size_t lengths[3][3] = {{sizeof text, 0, 1}, {1, 2, 3}, {0, 0, 0}};

    for (int i = 0; i < 3; i++) {
        uint8_t *end;

        begin(1);
        end = bundle_begin(buf + len);
        for (int j = 0; j < 3; j++) {
            end = bundle_put(end, text, lengths[i][j]);
        }
        len = (size_t)(end - buf);
        save("bundle");
    }
}

static void http_url_seeds(void)
{
    static const char *const urls[] = {"http://127.0.0.1:4001", "https://[::1]:443/dust", "http://a\r\nb", "http://"};

    for (size_t i = 0; i < sizeof urls / sizeof urls[0]; i++) {
        len = strlen(urls[i]);
        memcpy(buf, urls[i], len);
        save("http_url");
    }
}

static void roster_seeds(void)
{
    struct roster_line lines[ROSTER_MAX];
    static const unsigned n[] = {1, 3, ROSTER_MAX};

    for (unsigned i = 0; i < ROSTER_MAX; i++) {
        lines[i] = (struct roster_line){.id = i + 1, .match_index = 100 * i, .heard_ms = (int64_t)i - 1,
            .boot = (uint64_t)i << 32 | 7};
    }
    for (unsigned i = 0; i < 3; i++) {
        len = n[i] * ROSTER_LINE_SIZE;
        roster_encode(lines, n[i], buf);
        save("roster");
    }
}

static void mark_seeds(void)
{
    struct vid id = {{1, 2, 3}};
    uint8_t page[HEADER_SIZE] = "SQLite format 3";

    page[16] = 16;
    page[18] = page[19] = 1;
    page[27] = page[95] = 5;
    for (unsigned i = 0; i < 4; i++) {
        if (i == 1) {
            mark_write(page, &id);
        }
        page[75] = i == 2 ? 2 : page[75];
        page[18] = i == 3 ? 1 : page[18];
        page[95] = i == 3 ? 6 : page[95];
        len = 0;
        add_number(i * 20, 2);
        add_number(100, 2);
        add(id.b, 16);
        add(page, sizeof page);
        save("mark");
    }
}

/* ---- added databases ---- */

static void database_name_seeds(void)
{
    static const char *const names[] = {"app.db", "tenants/\xc3\xa9 1.db", "a/b/c/d/e/f/g/h", "a/b/c/d/e/f/g/h/i", "/x",
        "a/../../x", "./x", "a//b", "a/", "...", ".member", "a/.member/b", "x-dust/member", "x-dust.old", "x-journal",
        "x-wal", "x-shm", "x-replaced", "x-restoring", "x-restoring.partial", "x-dropped-12", "x-dropped-", NULL};

    text_seeds("database_name", names);
    for (len = 0; len < DATABASE_NAME_MAX;) {
        add("x", 1);
    }
    save("database_name");
}

static void envelope_seeds(void)
{
    static const uint8_t chunk[16] = {'d', 'l', 'e', 2};
    static const struct envelope all[] = {{ENVELOPE_CHUNK, 0, chunk, 16}, {ENVELOPE_CHUNK, 7, chunk, 16},
        {ENVELOPE_CREATE, 0, (const uint8_t *)"a/b.db", 6}, {ENVELOPE_CREATE, 3, (const uint8_t *)"queue.db", 8},
        {ENVELOPE_DROP, 7, NULL, 0}, {ENVELOPE_DROP, 7, (const uint8_t *)"\1\0\0\0\0\0\0\0a.db", 12},
        {ENVELOPE_WITHDRAW, 7, NULL, 0}, {ENVELOPE_CANCEL, 0, NULL, 0},
        {ENVELOPE_RENAME, 7, (const uint8_t *)"\1\0\0\0\0\0\0\0a.db\0x/b.db", 19},
        {ENVELOPE_RENAME, 0, (const uint8_t *)"\1\0\0\0\0\0\0\0acme\0apex", 17}};

    for (unsigned i = 0; i < 2 * sizeof all / sizeof all[0]; i++) {
        begin(i % 2);
        envelope_write(&all[i / 2], buf + len);
        len += envelope_size(&all[i / 2]);
        save("envelope");
    }
}

/* The first n of three. Returns their bytes. */
static size_t write_listings(unsigned n, uint8_t *out)
{
    static const struct listing all[] = {
        {.id = 5, .head = {{2}}, .born = {{1}}, .index = 9, .page_size = 4096, .n_pages = 2, .name = "a.db"},
        {.id = 6, .importer = 3, .name = "tenants/b.db"},
        {.id = 7, .head = {{3}}, .born = {{3}}, .born_index = 8, .page_size = 65536, .n_pages = 1, .name = "c"}};
    size_t size = 0;

    for (unsigned i = 0; i < n; i++) {
        listing_write(&all[i], out + size);
        size += listing_size(&all[i]);
    }
    return size;
}

static void listing_seeds(void)
{
    for (unsigned n = 1; n <= 3; n++) {
        len = write_listings(n, buf);
        save("listing");
    }
}

static void label_seeds(void)
{
    struct label l = {.cluster = {{1}}, .id = 7, .note = {{{2}}, {{3}}, 9, 8}, .name = "a/b.db", .first = ".member"};
    char dir[] = "/tmp/dust-seeds-XXXXXX", path[64];

    check(mkdtemp(dir) != NULL);
    snprintf(path, sizeof path, "%s/database", dir);
    for (unsigned i = 0; i < 3; i++) {
        FILE *f;

        if (i == 2) {
            memset(l.name, 'x', DATABASE_NAME_MAX);
            memset(l.first, 'y', DATABASE_NAME_MAX);
        }
        check(label_save(dir, &l, NULL) == DUST_OK);
        f = fopen(path, "rb");
        check(f != NULL);
        begin(i != 0);
        len += fread(buf + 1, 1, sizeof buf - 1, f);
        fclose(f);
        save("label");
    }
    remove(path);
    remove(dir);
}

/* ---- snapshots and state transfer ---- */

static void descriptor_seeds(void)
{
    uint8_t listings[2 * sizeof(struct listing)];
    struct descriptor d = {.index = 1000, .page_size = 4096, .n_pages = 77, .id = {{1}}, .cluster = {{2}}};

    len = DESCRIPTOR_SIZE;
    descriptor_write(&d, buf);
    save("descriptor");
    buf[4] = 2;
    save("descriptor");
    d.locks = d.id.b;
    d.locks_len = 5;
    len = descriptor_size(&d);
    descriptor_write(&d, buf);
    save("descriptor");
    d.has_catalog = true;
    d.listings = listings;
    for (unsigned i = 0; i < 6; i++) {
        d.locks_len = i % 2 * 5;
        d.listings_len = write_listings(i / 2, listings);
        len = descriptor_size(&d);
        descriptor_write(&d, buf);
        save("descriptor");
    }
}

static void health_line_seeds(void)
{
    static const struct health_line lines[2] = {{.id = 1}, {.id = 2}};

    buf[0] = HEALTH_LINE_SIZE;
    len = 1 + health_encode(lines, 2, buf + 1).data_len;
    save("health_line");
}

static void shape_seeds(void)
{
    static const struct shape shape = {2, 5, 3, 1, 7, {{7, SHAPE_SPARE}, {9, SHAPE_STAND_IN}}};

    len = shape_encode(&shape, &(struct vid){{1}}, buf);
    save("shape");
}

static void lock_table_seeds(void)
{
    static const char *const names[] = {"a", "gitea", "nightly-report_2.0"};
    struct lock_table t = {.n = 0};

    for (unsigned i = 0; i < 3; i++) {
        struct lock_row *row = lock_table_add(&t, names[i]);

        row->member = row->token = row->lease_ms = i + 1;
        row->state = (enum lock_state)i;
        len = lock_table_encode(&t, buf);
        save("lock_table");
    }
}

static void fetch_seeds(void)
{
    static const uint8_t hash[FETCH_HASH_SIZE];
    uint8_t page[516] = {0};

    for (unsigned flags = 0; flags < 8; flags += 4) {
        begin(flags);
        add_number(5, flags != 0 ? 1 : 8);
        add_number(3, flags != 0 ? 1 : 8);
        add_number(0, 8);
        add_number(0, flags != 0 ? 1 : 8);
        add_number(0, 8);
        add(hash, sizeof hash);
        add(hash, sizeof hash);
        save("fetch");
    }
    for (unsigned n = 0; n < 3; n++) {
        begin(1 | 2 | 4);
        add_number(5, 1);
        add_number(3, 1);
        add_number(100, 8);
        add_number(7, 1);
        add_number(512, 8);
        for (unsigned i = 0; i < n; i++) {
            fetch_page_put(page, 5 + 2 * i);
            add(page, sizeof page);
        }
        save("fetch");
    }
}

/* ---- the log's files ---- */

static const uint8_t key[] = FUZZ_KEY;

/* Sealed; n entries of these bytes each. */
static size_t batch_of(uint8_t *out, const struct batch *like, uint32_t n, uint32_t size)
{
    static const uint8_t data[6000] = "an entry of the log";
    struct batch b = *like;
    size_t at = BATCH_HEAD;

    for (uint32_t i = 0; i < n; i++) {
        struct batch_entry entry = {.term = 3 + i, .data = data, .size = size, .type = (uint8_t)(1 + i % 3)};

        at = batch_put(out, at, &entry);
    }
    b.n = n;
    b.size = (uint32_t)at;
    return batch_seal(out, &b, key);
}

static void batch_seeds(void)
{
    static const struct {
        uint32_t n, size;
    } of[] = {{1, 8}, {3, 21}, {2, 300}, {0, 0}, {1, 0}, {1, 4096 - 72 - 16}};
    const struct batch follows = {.seq = 2ull << 32 | 5, .follows = 2ull << 32 | 4, .first = 77, .floor = 12};
    const struct batch anew = {.seq = 1ull << 32 | 1, .first = 1000, .kind = BATCH_ANEW};
    uint8_t out[2 * BATCH_BLOCK];

    for (unsigned i = 0; i < 6; i++) {
        size_t whole = batch_of(out, i % 2 ? &anew : &follows, of[i].n, of[i].size), used = (size_t)le_get(out + 60, 4);

        for (unsigned how = 0; how < 3; how++) {
            begin(how | (i & 3) << 2);
            add_number(7 * i, 2);
            add_number(i, 1);
            add(out, i == 0 ? whole : used);
            save("batch");
        }
    }
    for (unsigned i = 0; i < 4; i++) { /* a description */
        begin(3 | i << 2);
        add_number(70 + i, 2);
        add_number(1, 1);
        add_number(i, 1);
        for (unsigned k = 0; k < 4; k++) { /* follows, seq, first, floor */
            add_number(i == 3 ? 0xff : k * i, 1);
            add_number(UINT64_MAX - k, i == 3 ? 8 : 0);
        }
        for (unsigned k = 0; k < 3 * i; k++) { /* term, type, size, where it begins */
            add_number(k, 1);
            add_number(k % 4, 1);
            add_number(i == 2 ? 0xf0 : 10 * k, 1);
            add_number(1000 * k, i == 2 ? 8 : 0);
            add_number(k, 1);
        }
        save("batch");
    }
}

/* The file that a member has after so many elections. */
static void termfile_seeds(void)
{
    char dir[] = "/tmp/dust-seeds-XXXXXX", path[64];
    uint8_t file[TERMFILE_SIZE];
    struct termfile t;
    FILE *f;

    check(mkdtemp(dir) != NULL);
    snprintf(path, sizeof path, "%s/term", dir);
    check(termfile_open(&t, dir, true, NULL) == DUST_OK);
    for (unsigned i = 0; i < 3; i++) {
        f = fopen(path, "rb");
        check(f != NULL && fread(file, 1, sizeof file, f) == sizeof file);
        fclose(f);
        begin(32);
        add_number(i * 64 + 20, 2);
        add_number(1, 1);
        add(file, sizeof file);
        save("termfile");
        for (unsigned right = 0; right < 4; right++) {
            begin(right == 0 ? 0 : right == 1 ? 64 | 7 : right == 2 ? 24 | 7 : 2);
            add_number(i * 64 + 20, 2);
            add_number(1, 1);
            for (unsigned k = 0; k < 3; k++) {
                add(file + (size_t)k * TERMFILE_BLOCK, 64);
            }
            save("termfile");
        }
        check(termfile_set(&t, 5 + i, i * 7, 1 + i, NULL) == DUST_OK);
    }
    termfile_close(&t);
    remove(path);
    remove(dir);
}

static void snapshot_seeds(void)
{
    static const char *const addresses[] = {"10.0.0.1:4001", "[::1]:4002", "localhost:80"};
    char dir[] = "/tmp/dust-seeds-XXXXXX", path[64];
    uint8_t file[1024], content[DESCRIPTOR_SIZE];
    struct descriptor d = {.index = 1000, .page_size = 4096, .n_pages = 77, .id = {{1}}, .cluster = {{2}}};
    struct raft_buffer buf = {content, sizeof content};
    struct raft_snapshot s = {.index = 1000, .term = 7, .configuration_index = 900, .bufs = &buf, .n_bufs = 1};

    check(mkdtemp(dir) != NULL);
    snprintf(path, sizeof path, "%s/snapshot", dir);
    descriptor_write(&d, content);
    raft_configuration_init(&s.configuration);
    for (unsigned i = 0; i < 3; i++) {
        size_t n, conf;
        FILE *f;

        check(raft_configuration_add(&s.configuration, 7 + i, addresses[i], (int)(i + 1) % 3) == 0);
        buf.len = i == 1 ? 0 : sizeof content;
        check(snapshot_save(dir, key, &s, SNAPSHOT_PLAIN, NULL) == DUST_OK);
        f = fopen(path, "rb");
        check(f != NULL);
        n = fread(file, 1, sizeof file, f);
        fclose(f);
        conf = (size_t)le_get(file + 32, 4);
        for (unsigned how = 0; how < 5; how++) {
            begin(how < 4 ? how : 0xe0 | 2);
            add_number(i + 21 * how, 2);
            add_number(i, 1);
            add(file + (how == 3 ? 40 : 0), how == 3 ? conf : how == 0 ? n : n - 16);
            save("snapshot");
        }
        for (unsigned refused = 1; refused < 8; refused++) {
            begin(refused << 2);
            add_number(0, 3);
            add(file, n);
            save("snapshot");
        }
    }
    raft_configuration_close(&s.configuration);
    remove(path);
    remove(dir);
    for (size_t n = ADDRESS_TEXT_MAX - 1; n <= ADDRESS_TEXT_MAX; n++) { /* the longest address, and one that is too long */
        char address[ADDRESS_TEXT_MAX + 1] = {0};

        memset(address, 'a', n);
        begin(3);
        add_number(0, 3);
        add_number(1, 1);
        add_number(1, 8);
        add_number(7, 8);
        add(address, n + 1);
        add_number(RAFT_VOTER, 1);
        save("snapshot");
    }
}

/* ---- journals ---- */

#define COUNT_ALL 0xffffffffu

/* A header and n records, as SQLite and a fold write them. */
static void add_journal(
    uint32_t sector, uint32_t page_size, uint32_t count, uint32_t n_pages, uint32_t first, uint32_t n)
{
    uint8_t head[512] = {0}, page[4096];

    memcpy(head, journal_magic, 8);
    put_be32(head + 8, count);
    put_be32(head + 12, 12345);
    put_be32(head + 16, n_pages);
    put_be32(head + 20, sector);
    put_be32(head + 24, page_size);
    add(head, sector);
    for (uint32_t pgno = first; pgno < first + n; pgno++) {
        uint8_t number[4];

        memset(page, (int)pgno + 100, page_size);
        put_be32(number, pgno);
        add(number, 4);
        add(page, page_size);
        put_be32(number, journal_checksum(12345, page, page_size));
        add(number, 4);
    }
}

static void add_super_name(const char *name)
{
    uint8_t tail[16];
    uint32_t n = (uint32_t)strlen(name), sum = 0;

    for (uint32_t i = 0; i < n; i++) {
        sum += (uint32_t)name[i];
    }
    put_be32(tail, n);
    put_be32(tail + 4, sum);
    memcpy(tail + 8, journal_magic, 8);
    add("\0\0\0\1", 4);
    add(name, n);
    add(tail, sizeof tail);
}

static void journal_begin(unsigned flags, unsigned fail_at, unsigned db_len)
{
    begin(flags);
    add_number(fail_at, 1);
    add_number(db_len / 256, 1);
    add_number(1, 1);
}

static void journal_seeds(void)
{
    for (unsigned i = 0; i < 6; i++) {
        journal_begin(i == 5 ? 0 : 1, 0, i == 3 ? 0 : 4096);
        add_journal(i == 2 ? 32 : 512, 512, i == 4 ? COUNT_ALL : 2, i == 1 ? 3 : 10, 2, 2);
        save("journal");
    }
    for (unsigned flags = 0; flags < 4; flags++) { /* two headers; a super-journal */
        journal_begin(flags, 0, 2048);
        add_journal(32, 512, 1, 4, 1, 1);
        while ((len - 4) % 32 != 0) {
            add_number(0, 1);
        }
        add_journal(32, 512, 1, 4, 3, 1);
        if (flags & 2) {
            add_super_name("/m/super");
        }
        save("journal");
    }
    for (unsigned at = 0; at < 24; at++) { /* failures */
        journal_begin(16 | (at % 2) << 5 | (at % 4) << 6, at, at % 5 * 512);
        add_journal(32, 512, 1, 4, 2, 1);
        save("journal");
    }
    journal_begin(4, 0, 2048);
    add_journal(32, 512, 1, 4, 1, 1);
    save("journal");
    journal_begin(8, 0, 0);
    add_journal(32, 512, 1, 4, 1, 1);
    save("journal");
    journal_begin(0, 0, 2048);
    add_number(0, 8);
    save("journal");
}

static void add_link(uint8_t type, uint32_t number, const void *body, uint32_t n)
{
    uint8_t link[LINK_HEAD];

    link_head(link, type, number, n);
    add(link, sizeof link);
    add(body, n);
}

/* Streams of one, two and three messages. */
static void link_seeds(void)
{
    uint8_t commit[49], done[24 + 5], reply[4 + 5] = {7, 0, 0, 0, 't', 'e', 'x', 't', '.'};

    memset(commit, 1, sizeof commit);
    le_put(commit, 3, 4);
    le_put(commit + 12, 1, 4);
    memset(done, 0, sizeof done);
    le_put(done + 4, 9, 8);
    le_put(done + 12, 2, 4);
    memcpy(done + 24, "text.", 5);
    len = 0;
    add_link(LINK_HELLO, 1, commit, 13);
    save("link");
    add_link(LINK_COMMIT, 2, commit, sizeof commit);
    save("link");
    add_link(LINK_PART, 2, commit, 8);
    add_link(LINK_DONE, 2, done, sizeof done);
    add_link(LINK_REPLY, 3, reply, sizeof reply);
    save("link");
    len = 0;
    add_link(LINK_REPLY, 3, reply, sizeof reply);
    add_link(LINK_DONE, 2, done, 24);
    save("link");
}

/* What is inside a sealed message; and one as it comes. */
static void channel_seeds(void)
{
    static const char address[] = "10.0.0.1:4001", line[] = "dust-key-1:" "5151515151515151515151515151515151515151515151515151515151515151\n";
    static const struct session to = {{1}};
    uint8_t sixteen[16], msg[CHANNEL_HEAD + 4 + CHANNEL_TAIL] = {0};
    struct channel *c = NULL;
    struct keys keys;

    memset(sixteen, 5, sizeof sixteen);
    for (unsigned flags = 0; flags < 4; flags++) {
        len = 0;
        add_number(1u << 1 | flags << 4, 1);
        add(sixteen, sizeof sixteen);
        add("body", 4);
        save("channel");
    }
    len = 0;
    add_number(2u << 1, 1);
    add(sixteen, sizeof sixteen);
    add_number(sizeof address - 1, 1);
    add(address, sizeof address - 1);
    save("channel");
    len = 0;
    add_number(3u << 1, 1);
    add(sixteen, sizeof sixteen);
    save("channel");
    len = 0;
    add_number(0xc0 | 1u << 1, 1); /* changed */
    add_number(40, 2);
    add_number(1, 1);
    add(sixteen, sizeof sixteen);
    save("channel");
    check(keys_parse(line, sizeof line - 1, "it", &keys, NULL) == DUST_OK && channel_new(&c, &keys, NULL) == DUST_OK);
    channel_seal(c, &to, 0, msg, 4);
    channel_free(c);
    len = 0;
    add_number(1, 1);
    add(msg, sizeof msg);
    save("channel");

    len = 0;
    add(line, sizeof line - 1);
    save("key");
    len = 0;
    add("# two\n\n", 7);
    add(line, sizeof line - 1);
    add(line, 40);
    add("1", 1);
    add(line + 41, sizeof line - 42);
    save("key");
}

/* ---- archives of several databases ---- */

static void add_shared_record(uint64_t index, const char *name, const struct envelope *v)
{
    static uint8_t entry[2048], record[sizeof entry + 512];
    struct shared_record r = {name, strlen(name), entry, v != NULL ? envelope_size(v) : 0};

    check(r.len <= sizeof entry);
    if (v != NULL) {
        envelope_write(v, entry);
    }
    shared_record_put(index, &r, record);
    add(record, shared_record_size(&r));
}

static void archive_seeds(void)
{
    struct copy copies[] = {{0, "app.db", {{1}}, 5, 4096, 2, {7, 8, 1}, 0}, {3, "a/b.db", {{2}}, 6, 512, 9, {4, 2, 1}, 1},
        {9, "importing.db", {{3}}, 0, 0, 0, {0, 0, 0}, 0}};
    struct entry_meta meta = {.parent = {.b[8] = 1}, .page_size = 512, .n_pages_after = 1, .time_us = 5};
    uint8_t page[512] = {1};
    struct buffer body = {.data = NULL};
    struct sealed *sealed;
    struct seal seal;

    for (size_t n = 1; n <= sizeof copies / sizeof copies[0]; n++) {
        check(manifest_encode(&(struct manifest){.copies = copies, .n = n}, &body));
        len = 0;
        add(body.data, body.len);
        save("archive_manifest");
    }
    buffer_free(&body);

    check(seal_begin(&seal, &meta, ENTRY_PART_MAX, NULL) == DUST_OK &&
          seal_page(&seal, 1, page, NULL, NULL, NULL) == DUST_OK && seal_finish(&seal, &sealed, NULL) == DUST_OK);
    begin(0);
    add_shared_record(1, "app.db", &(struct envelope){ENVELOPE_CREATE, 0, (const uint8_t *)"x.db", 4});
    add_shared_record(2, "x.db", &(struct envelope){ENVELOPE_CHUNK, 1, sealed->parts[0].data, sealed->parts[0].len});
    add_shared_record(3, "app.db", NULL);
    add_shared_record(4, "x.db", &(struct envelope){ENVELOPE_CANCEL, 1, NULL, 0});
    add_shared_record(5, "", &(struct envelope){ENVELOPE_DROP, 1, (const uint8_t *)"12345678x.db", 12});
    save("archive_log");
    sealed_free(sealed);
}

/* The version that `sql` makes, as patches to `last`. */
static void add_version(sqlite3 *db, const char *sql, uint8_t last[1 << 16])
{
    sqlite3_int64 size = 0;
    uint8_t *next;

    check(sqlite3_exec(db, sql, NULL, NULL, NULL) == SQLITE_OK);
    next = sqlite3_serialize(db, "main", &size, 0);
    check(next != NULL && size < 1 << 16);
    add_number((uint64_t)size / 128, 2);
    for (size_t at = 0, n; at < (size_t)size; at += n != 0 ? n : 1) {
        n = 0;
        for (size_t i = 0; next[at] != last[at] && i < n + 4 && i < UINT8_MAX && at + i < (size_t)size; i++) {
            n = next[at + i] != last[at + i] ? i + 1 : n;
        }
        if (n != 0) {
            add_number(n, 1);
            add_number(at, 2);
            add(next + at, n);
        }
    }
    add_number(0, 1);
    memset(last, 0, 1 << 16);
    memcpy(last, next, (size_t)size);
    sqlite3_free(next);
}

#define ROWS(n) "WITH s(n) AS (VALUES (1) UNION ALL SELECT n + 1 FROM s LIMIT " #n ") "

static void row_change_seeds(void)
{
    static const char *const cursors[] = {
        "0", "1207", "1207-0123456789abcdef", "9223372036854775807-ffffffffffffffff-2147483647", NULL};
    static const char *const histories[][5] = {
        {("CREATE TABLE t(id INTEGER PRIMARY KEY, a, b REAL);"
          "INSERT INTO t VALUES (-1, NULL, 1), (2, 'a', 0.5), (1 << 40, x'00ff', 1e999)"),
            "UPDATE t SET a = 1 << 50 WHERE id = 2", "DELETE FROM t WHERE id < 0; PRAGMA user_version = 1"},
        {"CREATE TABLE t(a);" ROWS(30) "INSERT INTO t SELECT zeroblob(iif(n = 7, 1400, 90)) FROM s",
            "UPDATE t SET a = CAST(zeroblob(1399) || 'x' AS BLOB) WHERE rowid = 7",
            "DELETE FROM t WHERE rowid BETWEEN 9 AND 20", "VACUUM", "DELETE FROM t"},
        {"CREATE TABLE t(k INTEGER PRIMARY KEY, a);" ROWS(45) "INSERT INTO t SELECT n << 57, zeroblob(300) FROM s",
            "UPDATE t SET a = 1 WHERE k = 9 << 57", "DELETE FROM t WHERE k > 20 << 57"},
        {"CREATE TABLE t(a, k COLLATE NOCASE, j, PRIMARY KEY (j DESC, k)) WITHOUT ROWID;"
         ROWS(40) "INSERT INTO t SELECT zeroblob(iif(n = 5, 700, 80)), 'k' || n, n % 3 FROM s",
            "UPDATE t SET a = 1 WHERE k = 'k9'; INSERT INTO t VALUES (1, 'new', 1.0)", "DELETE FROM t WHERE j != 0",
            "ALTER TABLE t ADD d DEFAULT 'x'"},
        {"PRAGMA encoding = 'UTF-16be'; CREATE TABLE t(v AS (1), a, s AS (length(a)) STORED);"
         "INSERT INTO t VALUES (char(233, 128512, 10))",
            "ALTER TABLE t ADD b REAL DEFAULT 3", "ALTER TABLE t RENAME TO u", "ALTER TABLE u DROP s", "DROP TABLE u"},
        {"PRAGMA auto_vacuum = FULL; CREATE TABLE a(x); CREATE TABLE b(id INTEGER PRIMARY KEY AUTOINCREMENT, x UNIQUE);"
         "INSERT INTO a VALUES (zeroblob(900)); INSERT INTO b(x) VALUES (zeroblob(600))",
            "DROP TABLE a", "CREATE VIEW v AS SELECT 1; CREATE INDEX i ON b(x)", "ALTER TABLE b RENAME x TO y"},
        {"CREATE VIRTUAL TABLE f USING fts5(a); INSERT INTO f VALUES ('word')", "ALTER TABLE f RENAME TO g",
            "DROP TABLE g"}};
    static uint8_t last[1 << 16];

    text_seeds("cursor", cursors);
    for (unsigned i = 0; i < sizeof histories / sizeof *histories; i++) {
        sqlite3 *db;

        check(sqlite3_open(":memory:", &db) == SQLITE_OK);
        check(sqlite3_exec(db, "PRAGMA page_size = 512; PRAGMA secure_delete = OFF", NULL, NULL, NULL) == SQLITE_OK);
        memset(last, 0, sizeof last);
        begin(i);
        for (size_t k = 0; k < 5 && histories[i][k] != NULL; k++) {
            add_version(db, histories[i][k], last);
        }
        save("rows");
        sqlite3_close(db);
    }
    for (int vacuum = 0; vacuum <= 2; vacuum += 2) {
        char *sql = sqlite3_mprintf("PRAGMA page_size = 512; PRAGMA auto_vacuum = %d; CREATE TABLE t(a);"
                                    "CREATE INDEX i ON t(a); CREATE TABLE w(k PRIMARY KEY) WITHOUT ROWID;" ROWS(24)
                                    "INSERT INTO t SELECT zeroblob(iif(n = 7, 1100, 40 + n)) FROM s;"
                                    "INSERT INTO w VALUES (1); DELETE FROM t WHERE rowid > 14 OR rowid = 3", vacuum);
        sqlite3_int64 size;
        uint8_t *file;
        sqlite3 *db;

        check(sqlite3_open(":memory:", &db) == SQLITE_OK && sqlite3_exec(db, sql, NULL, NULL, NULL) == SQLITE_OK);
        file = sqlite3_serialize(db, "main", &size, 0);
        len = 0;
        add(file, (size_t)size);
        save("structure");
        sqlite3_free(file);
        sqlite3_free(sql);
        sqlite3_close(db);
    }
}

/* ---- view ---- */

static void add_write(enum view_file file, uint64_t offset, size_t n, const void *bytes, size_t given)
{
    add_number(STEP_WRITE, 1);
    add_number(file, 1);
    add_number(offset, 8);
    add_number(n, 2);
    add_number(given, 1);
    add(bytes, given);
}

static void add_wal_commit(const uint8_t *page)
{
    add_write(VIEW_WAL, 0, WAL_HEADER_BYTES, (uint8_t[]){0x37, 0x7f, 6, 0x82, 0, 0, 0, 0, 0, 0, 2, 0}, 12);
    for (uint8_t frame = 1; frame <= 2; frame++) {
        uint64_t at = wal_frame_offset(VIEW_FUZZ_PAGE, frame);

        add_write(VIEW_WAL, at, WAL_FRAME_HEADER_BYTES, (uint8_t[]){0, 0, 0, frame, 0, 0, 0, frame == 2 ? 2 : 0}, 8);
        add_write(VIEW_WAL, at + WAL_FRAME_HEADER_BYTES, VIEW_FUZZ_PAGE, page, frame == 1 ? 112 : 0);
    }
    add_number(STEP_INDEX, 1);
    add_number(16, 2); /* the number of frames */
    add_number(2, 4);
}

static void add_journal_commit(const uint8_t *page, bool has_super_journal)
{
    add_write(VIEW_JOURNAL, 0, 12, "/a-m\0\0\0\4", 8);
    if (has_super_journal) {
        add_write(VIEW_JOURNAL, 12, 8, "\xd9\xd5\x05\xf9\x20\xa1\x63\xd7", 8);
    }
    add_write(VIEW_DATABASE, 0, VIEW_FUZZ_PAGE, page, 112);
    add_write(VIEW_DATABASE, VIEW_FUZZ_PAGE, VIEW_FUZZ_PAGE, page, 0);
    add_number(STEP_FLUSH, 1);
    add_number(STEP_TRUNCATE, 1);
    add_number(VIEW_JOURNAL, 1);
    add_number(0, 8);
}

/* In each mode, a commit that succeeds and one that fails. The last goes into WAL mode, and keeps its lock. */
static void view_seeds(void)
{
    uint8_t page[VIEW_FUZZ_PAGE];

    header_write_placeholder(page, sizeof page);
    header_advance(page);
    page[AT_PAGES + 3] = 2;
    for (unsigned i = 0; i < 4; i++) {
        begin(VIEW_FUZZ_REPEATS | (i & VIEW_FUZZ_WAL));
        add_number(i < 2 ? STEP_FLUSH : STEP_MAJORITY, 1);
        add_number(STEP_LOCK, 1);
        if ((i & VIEW_FUZZ_WAL) != 0) {
            add_wal_commit(page);
        } else {
            add_journal_commit(page, i == 0);
        }
        add_number(STEP_UNLOCK, 1);
        add_number(STEP_OTHER_COMMIT, 1);
        save("view");
    }
    page[AT_READ_VERSION] = 2;
    begin(VIEW_FUZZ_REPEATS);
    add_number(STEP_LOCK, 1);
    add_journal_commit(page, false);
    add_wal_commit(page);
    page[AT_READ_VERSION] = 1;
    add_write(VIEW_DATABASE, 0, VIEW_FUZZ_PAGE, page, 112);
    save("view");
}

/* ---- messages ---- */

static void save_slots(struct note note)
{
    len = 0;
    add_number((uint32_t)note.code, 4);
    add_number(note.term, 8);
    add_number(note.req, 8);
    for (unsigned i = 0; i < 8; i++) {
        add_number(note.num[i], 8);
    }
    add(note.id, sizeof note.id);
    add_number(note.text_len, 1);
    add(note.text, note.text_len);
    add(note.data, note.data_len);
    save("messages");
}

static void messages_seeds(void)
{
    const struct join_request join = {.request = 3, .incarnation = 4, .address = "127.0.0.1:4001", .address_len = 14};

    save_slots(probe_encode(&join, 5));
    for (len = 0; len < 300; len++) { /* every slot has a value of its own */
        buf[len] = (uint8_t)(len + 1);
    }
    save("messages");
}

/* ---- data_dir ---- */

static void save_data_file(enum input_kind kind, const char *name)
{
    FILE *f = fopen(DATA_IN(temp_data_dir, name), "rb");

    check(f != NULL);
    begin(kind);
    len += fread(buf + 1, 1, sizeof buf - 1, f);
    fclose(f);
    save("data_dir");
}

static void save_data_text(enum input_kind kind, const char *text)
{
    begin(kind);
    add(text, strlen(text));
    save("data_dir");
}

static void data_dir_seeds(void)
{
    static struct start_records starts;
    const struct bootstrap_file bootstraps[] = {{.nonce = UINT64_MAX, .expect = 3, .formed = true},
        {.nonce = 7, .expect = 5, .founder = 8, .ballot = 9, .address = "127.0.0.1:4001"}};
    char longest[DATABASE_NAME_MAX + 1] = "";
    size_t size = NAMES_FILE_HEAD_SIZE;
    uint8_t names[512];

    temp_data_dir_create();
    for (unsigned i = 0; i < 2; i++) {
        check(bootstrap_file_save(temp_data_dir, &bootstraps[i], NULL) == DUST_OK);
        save_data_file(INPUT_BOOTSTRAP, "bootstrap");
    }
    save_data_text(INPUT_ROOT, "1\n");

    memset(longest, 'x', DATABASE_NAME_MAX);
    size += stored_name_write(0, "old", "new/place", names + size);
    size += stored_name_write(7, "a/b.db", "", names + size);
    size += stored_name_write(9, longest, "", names + size);
    check(names_file_save(temp_data_dir, 42, names, size, NULL) == DUST_OK);
    save_data_file(INPUT_NAMES, DATA_OTHERS "/names");
    save_data_file(INPUT_NAMES_SUMMED, DATA_OTHERS "/names");

    check(start_records_add(&starts, &(struct start_record){{START_SERVE, [START_PATH] = "/srv/app.db"}}));
    check(start_records_add(&starts, &(struct start_record){{START_LOCK, "web", [START_PROGRAM] = " ./app"}}));
    begin(INPUT_START_RECORDS);
    add(starts.bytes, starts.size);
    save("data_dir");

    begin(INPUT_LAST_STOP);
    for (uint8_t id = 2; id <= 10; id += 2) {
        add_number(id, 8);
        add(&(struct vid){{id, 1}}, sizeof(struct vid));
    }
    save("data_dir");

    save_data_text(INPUT_ARCHIVES, "s3://bucket/app\t/etc/app.key\nfile:///backup\t\n");
    save_data_text(INPUT_SYNC_STATUS, "/srv/app/uploads\n/srv/app/media\n");
}

/* ---- settings and other texts ---- */

static void settings_seeds(void)
{
    static const char *const files[] = {"# Gitea\n\n--data /srv/app\n--join=m1:4001,m2:4001\n--builtin-sqlite\n",
        "\xef\xbb\xbf  --health\ttest -e 'a b' \\\r\n--lock=\r\n--files-exclude *.tmp", "--db a\nb\n", NULL};
    /* The first character chooses between a pasted text and one of flags. */
    static const char *const invitations[] = {
        ("0Run this:\n> dust-invitation-1-0058=\n> LS1rZXkgawotLWpvaW4gbTE6NDAwMQotLWxvY2sgYXBw=20\n"
         "> Ci0tZGF0YSAvc3J2L2FwcArCBT-Iat7wWzyLO7b2Quav\n"),
        "1--key k\n--join m1:4001\n--lock app\n--data /srv/app\n--health http://127.0.0.1:8000/up\n--builtin-sqlite\n",
        "1--key=k\n--key l\n--join m1\n--lock a\n--data /d\n--health https://[::1]\n--files-exclude *.tmp\n",
        "1--key k\n--join m1\n--lock a\n--data /d\n--health true\n", "0dust-invitation-2-0000", NULL};
    static const char *const endpoints[] = {
        "localhost", "127.0.0.1:8001", "[::1]:65535", "HTTPS://db-1.example:443/a/b%20c/", "http://:80", NULL};
    static const char *const users[] = {
        "Basic YW5uOnNlY3JldA==\n[{\"username\": \"ann\", \"password\": \"secret\", \"perms\": [\"query\", \"join\"]}]",
        ("basic Ym9iOg==\n[{\"username\": \"*\", \"perms\": [\"ready\"]}, "
         "{\"username\": \"bob\", \"password\": \"\", \"perms\": null}]"),
        ("Bearer 0123456789abcdef\n[{\"username\": \"shop\", \"token\": \"0123456789abcdef\", \"perms\": "
         "[\"execute\"]}]"),
        ("bearer ann:0123456789abcdef\n[{\"username\": \"ann\", \"password\": \"0123456789abcdef\", \"token\": "
         "\"fedcba9876543210\", \"perms\": [\"all\"]}, {\"username\": \"bob\", \"token\": \"fedcba9876543211\"}]"),
        NULL};
    static const char data_record[] = "/d\0app\0\0all\0view\0" "4096\0./\n\0/data\n\0/d\n\0/etc/key";

    text_seeds("config_file", files);
    text_seeds("invitation", invitations);
    text_seeds("endpoint", endpoints);
    text_seeds("users", users);
    len = 0;
    add(data_record, sizeof data_record);
    save("data_record");
}

static void option_seeds(void)
{
    static const char *const options[][2] = {{"election", "2000"}, {"checkpoint_age", "1m30s"}, {"timeout", "0.5h"},
        {"scrub_rate", "64MB"}, {"bootstrap_expect", "3"}, {"role", " Spare "}, {"consistency", "linearizable"},
        {"refetch", "off"}};

    for (size_t i = 0; i < sizeof options / sizeof options[0]; i++) {
        begin((unsigned)(option_named(options[i][0]) - option_table));
        add(options[i][1], strlen(options[i][1]));
        save("option");
    }
}

static void virtual_table_seeds(void)
{
    static const char *const definitions[] = {
        "CREATE VIRTUAL TABLE docs USING fts5(a, columnsize=0)\nCREATE TABLE 'docs_content'(id INTEGER PRIMARY KEY, c0)",
        ("CREATE VIRTUAL TABLE docs USING \"fts4\"(a, /* b */ compress=z)\n"
         "CREATE TABLE 'docs_docsize'(docid INTEGER PRIMARY KEY, size BLOB)"),
        "CREATE VIRTUAL TABLE [docs] USING fts5(a, cont = 'it''s') -- c\nCREATE TABLE docs_content(a)",
        "CREATE VIRTUAL TABLE `docs` USING other\nCREATE TABLE \"docs_content\"(a)", NULL};

    text_seeds("virtual_table", definitions);
}

/* Adds a line for a file with this mode and group, which this member has changed. */
static void add_rights_line(mode_t mode, uint32_t group, bool has_names, uint64_t member)
{
    struct rights_line line = {.has_record = true, .record = {.database = 7, .rights.group = group}, .local.inode = 9};

    acl_from_mode(mode, &line.record.rights.acl);
    if (has_names) {
        acl_name_owner(&line.record.rights.acl, 1);
        acl_name_group(&line.record.rights.acl, 3);
    }
    shared_rights_simplify(&line.record.rights);
    rights_record_count_change(&line.record, member);
    len += rights_line_write(&line, buf + len);
}

static void rights_seeds(void)
{
    static const char *const stored[] = {
        "33152 U6 u4:61004 G0 m4 O0", "16832 U7 G5 g0:9 m5 O5 / U7 u5:1 G5 m5 O0", "33188 U6 G4 O4", "33188 U6 O4", NULL};

    text_seeds("stored_rights", stored);
    for (unsigned has_names = 0; has_names < 2; has_names++) {
        len = 0;
        add_rights_line(0640, 1, has_names, 1);
        add_rights_line(0664, 2, false, 2);
        add_rights_line(0604, 2, has_names, 2);
        add_rights_line(0644, 0, false, 3);
        save("shared_rights");
    }
}

/* Keys and nonces that are the same each time. */
static const char *no_name(void)
{
    return "none";
}

static void no_random(void *const out, const size_t n)
{
    static uint64_t state = 1;

    for (size_t i = 0; i < n; i++) {
        state = state * 6364136223846793005u + 1442695040888963407u;
        ((uint8_t *)out)[i] = (uint8_t)(state >> 56);
    }
}

static uint32_t no_number(void)
{
    uint32_t v;

    no_random(&v, sizeof v);
    return v;
}

static struct randombytes_implementation not_random = {
    .implementation_name = no_name, .random = no_number, .buf = no_random};

int main(int argc, char **argv)
{
    randombytes_set_implementation(&not_random);
    if (argc != 2 || sodium_init() < 0) {
        fprintf(stderr, "usage: %s FOLDER\n", argv[0]);
        return 2;
    }
    folder = argv[1];
    wire_seeds();
    entry_seeds();
    delta_seeds();
    sums_seeds();
    batch_seeds();
    termfile_seeds();
    snapshot_seeds();
    member_seeds();
    address_seeds();
    roster_seeds();
    http_url_seeds();
    http_request_seeds();
    pipeline_seeds();
    bundle_seeds();
    mark_seeds();
    database_name_seeds();
    envelope_seeds();
    listing_seeds();
    label_seeds();
    descriptor_seeds();
    health_line_seeds();
    shape_seeds();
    lock_table_seeds();
    fetch_seeds();
    journal_seeds();
    link_seeds();
    channel_seeds();
    archive_seeds();
    row_change_seeds();
    view_seeds();
    messages_seeds();
    data_dir_seeds();
    settings_seeds();
    option_seeds();
    virtual_table_seeds();
    rights_seeds();
    return 0;
}
