// SPDX-License-Identifier: Apache-2.0

package raftdb

// findAdvice is the remedy for members that do not respond.
const findAdvice = "start the nodes that are down; if their addresses have changed, restart the nodes with --seeds HOST, naming one of them"

// MajorityAdvice is the remedy for a catalog without a majority. Recovery comes last, because it can lose changes.
const MajorityAdvice = findAdvice + "; if most are lost permanently, see `margay node recover --help`"

// SpaceAdvice is the remedy for [ErrDisksFull].
const SpaceAdvice = "free or add space on those nodes; changes resume automatically"
