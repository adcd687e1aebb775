#include "tools/dust/run/preload/version_mark.h"

__attribute__((used)) static const char mark[] = VERSION_MARK;
