/* A snapshot reads the newest node of a page that is not newer than itself. So two snapshots differ in a page only if it
 * has a node between them, and the newest of those stays for as long as both are pinned. */
#include "vfs/store/changed_pages.h"

#include "vfs/store/store_impl.h"

/* Reports the pages that may differ between two pinned snapshots, without reading them. */
bool changed_pages(
    struct store *s, const struct snap *older, const struct snap *newer, changed_page_fn changed, void *ctx)
{
    uint32_t count = atomic_load(&s->head->n_chunks) * CHUNK_NODES;

    /* Look at every page version in the store. After each chunk, stop if the host process has gone. */
    for (uint32_t n = 1; n <= count && (n % CHUNK_NODES != 1 || store_state(s) == STORE_LIVE); n++) {
        struct store_node room;
        const struct store_node *node = n <= n_chunks(s) * CHUNK_NODES ? node_at(s, n) : store_node_beyond(s, n, &room);
        uint64_t seq = node != NULL ? atomic_load_explicit(&node->seq, memory_order_relaxed) : 0;
        uint32_t pgno = seq > older->seq ? atomic_load_explicit(&node->pgno, memory_order_relaxed) : 0;

        if (node == NULL && n <= atomic_load(&s->head->n_chunks) * CHUNK_NODES) {
            return false;
        }
        if (pgno != 0 && seq <= newer->seq) {
            changed(ctx, pgno);
        }
    }
    return store_state(s) == STORE_LIVE;
}
