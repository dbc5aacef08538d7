// SPDX-License-Identifier: Apache-2.0

// Package powercut has only tests. They cut the power before each file call of a standby, a drill, a
// promotion, a backup and a restore, and check what the command had promised by then. The primary is a real
// node in virtual time. docs/contributing/rigs.md describes the rig.
package powercut
