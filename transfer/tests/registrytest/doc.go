// SPDX-License-Identifier: Apache-2.0

// Package registrytest has only tests. They run the schema registry on real nodes in virtual time, with franz-go's
// client. They are in this module because some take backups and promote standbys.
package registrytest
