// SPDX-License-Identifier: Apache-2.0

// Package human formats numbers, sizes, times and texts for a person to read. Its functions print
// nothing.
package human
