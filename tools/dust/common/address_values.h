/* address_values - the named values in which a `dust run` publishes how its --address stands. */
#ifndef DUST_TOOLS_COMMON_ADDRESS_VALUES_H
#define DUST_TOOLS_COMMON_ADDRESS_VALUES_H

#define ADDRESSES_VALUE "addresses" /* sorted, with spaces between them */
#define ADDRESSES_TEXT_SIZE 512U
#define LACKING_ADDRESS_VALUE "lacking_address" /* one that the machine lacks, or could not get */

#endif
