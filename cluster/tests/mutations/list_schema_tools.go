// SPDX-License-Identifier: Apache-2.0

package main

// schemaToolRules each let a credential or a schema reach the wrong party.
func schemaToolRules() []mutation {
	return []mutation{
		{
			name: "registry-trust-any-challenge",
			why:  "A copied context would give its API key to whichever registry has the port.",
			file: "schemas/rest/client.go",
			old:  " && res.challenge == margayChallenge",
			new:  "",

			caught: by("schemas/rest", "TestOnlyMargaysRegistryGetsMargaysCredential"),
		},
		{
			name: "registry-cache-shared-by-namespaces",
			why:  "A record would be decoded with another tenant's schema of the same id.",
			file: "schemas/rest/cache.go",
			old:  "cacheKey{registry.scope, frame.ID, subject}",
			new:  `cacheKey{"", frame.ID, subject}`,

			caught: by("schemas/rest", "TestCacheIsBoundedAndKeepsNamespacesApart"),
		},
		{
			name: "console-schemas-without-a-grant",
			why:  "Any user could read another tenant's cached schemas.",
			file: "gateway/internal/console/schemas.go",
			old:  "if !some {",
			new:  "if !some && false {",

			caught: by("gateway/internal/console", "TestSchemasNeedAGrantInTheNamespaceEvenIfCached"),
		},
	}
}
