// SPDX-License-Identifier: Apache-2.0

//go:build race

package kafka

// raceDetector is true if the tests run under the race detector.
const raceDetector = true
