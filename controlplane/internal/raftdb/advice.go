// SPDX-License-Identifier: Apache-2.0

package raftdb

// MajorityAdvice is the remedy for a catalog without a majority.
const MajorityAdvice = "start the nodes that are down; if most are lost permanently, see `margay node recover --help`"
