/* message - what the operator is told. */
#ifndef DUST_TOOLS_ALERT_MESSAGE_H
#define DUST_TOOLS_ALERT_MESSAGE_H

#include <stdint.h>

/* Even if every byte is replaced by the three of U+FFFD, a text stays below ntfy's limit of 4096. */
#define ALERT_TEXT_SIZE 900
#define ALERT_DELIVERY_MS 15000U

/* The numbers travel between members. */
enum alert_kind { ALERT_PROBLEM, ALERT_ALL_CLEAR, ALERT_FAILOVER, ALERT_TEST, ALERT_KINDS };

struct alert_message {
    enum alert_kind kind;
    uint64_t time_s; /* when it was decided, by the wall clock */
    char text[ALERT_TEXT_SIZE];
};

#endif
