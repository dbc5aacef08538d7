// SPDX-License-Identifier: Apache-2.0

package errcode

// The codes of share sessions.
const (
	InvalidRecordState       int16 = 121
	ShareSessionNotFound     int16 = 122
	InvalidShareSessionEpoch int16 = 123
)
