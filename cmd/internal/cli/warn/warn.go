// SPDX-License-Identifier: Apache-2.0

// Package warn holds the warnings about risky or mistyped settings that several families of
// commands give, such as `group create` and `apply`.
package warn
