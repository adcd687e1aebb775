/* metrics - /metrics, in Prometheus' text format. */
#ifndef DUST_TOOLS_HTTP_METRICS_H
#define DUST_TOOLS_HTTP_METRICS_H

#include "tools/dust/http/core/request.h"

handler_fn metrics_get_page;

#endif
