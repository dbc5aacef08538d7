// SPDX-License-Identifier: Apache-2.0

// Package identity creates and verifies certificates, API keys and tokens. Certificates are stored
// in a directory and keys in the catalog. There are no default secrets.
//
// This package is not an API: it changes freely between releases.
package identity
