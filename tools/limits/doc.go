// SPDX-License-Identifier: Apache-2.0

// Package limits tests that docs/reference/limits.md matches the constants that it names.
package limits
