// SPDX-License-Identifier: Apache-2.0

// Package outbox tests [margay.dev/client/outbox] and `margay outbox` against a real Postgres, also
// through PgBouncer. The tests are here because the client's module depends on no driver.
package outbox
