// SPDX-License-Identifier: Apache-2.0

package brokerapi

// SchemasPath creates the cache of the schema registry, unless it exists. Both bodies are empty.
const SchemasPath = Prefix + "schemas"
