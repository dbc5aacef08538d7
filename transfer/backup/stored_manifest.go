// SPDX-License-Identifier: Apache-2.0

package backup

// oldestFormat is the lowest version of a manifest. Releases 0.6 to 0.13 wrote version 1 for a cluster below format
// version 4, or version 2 if that had used Kafka transactions. Both have the fields of [format], except that the
// catalog may not state its format version.
const oldestFormat = 1
