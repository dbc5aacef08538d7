// SPDX-License-Identifier: Apache-2.0

package main

// schemaRegistryRules each change what an id means, lose a schema, or admit a wrong credential.
func schemaRegistryRules() []mutation {
	const state, store, nodes = "schemas/registry/internal/state", "schemas/registry/internal/store", "transfer/tests/registrytest"
	return []mutation{
		{
			name: "schemas-import-under-a-taken-id",
			why:  "Imported records would be decoded with another schema.",
			file: state + "/register.go",
			old:  "case old.Hash != p.Hash:",
			new:  "case old.Hash != p.Hash && old.retired():",

			caught: by(state, "TestImportChangesNoMeaning"),
		},
		{
			name: "schemas-hash-only-the-names-of-references",
			why:  "An id would change its meaning with a referenced version's number.",
			file: state + "/ids.go",
			old:  "+string(target.Hash))",
			new:  "+string(target.Hash[:0]))",

			caught: by(state, "TestReferenceToAReusedVersionGetsAnotherID"),
		},
		{
			name: "schemas-catch-up-across-a-rollback",
			why:  "A mirror would keep lost entries, and miss those that have their sequences.",
			file: store + "/fetch.go",
			old:  "base.term == before.term && ",
			new:  "",

			caught: by(store, "TestMirrorForgetsWhatARollbackHasLost"),
		},
		{
			name: "schemas-miss-a-tombstone-during-a-load",
			why:  "A mirror would keep a deleted version.",
			file: store + "/fetch.go",
			old:  "after.Floor > needed:",
			new:  "after.Floor > needed && false:",

			caught: by(store, "TestMirrorThatMissesTombstonesLoadsAgain"),
		},
		{
			name: "schemas-take-an-omitted-text-from-any-entry",
			why:  "After a rollback, an id would be served with another schema's text.",
			file: store + "/texts.go",
			old:  " || e.Schema.ID != schema.ID || e.Schema.Hash != schema.Hash",
			new:  "",

			caught: by(store, "TestOmittedTextIsNotTakenFromAnotherSchema"),
		},
		{
			name: "schemas-register-by-a-spelling-before-the-hash",
			why:  "A producer whose text has its own id would get that of a newer version, and its keys would change.",
			file: "schemas/registry/equivalent.go",
			old:  "v := st.Registered(p)\n",
			new: "v := st.Registered(p)\n" +
				"if spelled, _ := c.findEquivalent(ctx, d, st, state.Live, d.isSpellingOf); spelled != nil && p.ID == state.NoID {\n" +
				"v = spelled\n}\n",

			caught: by(nodes, "TestUnchangedProducerKeepsItsID"),
		},
		{
			name: "schemas-look-up-a-spelling-before-the-hash",
			why:  "The same would happen to a producer that only looks its schema up.",
			file: "schemas/registry/register.go",
			old:  "v, notFound := st.Find(c.subject, schema, c.filter())\n",
			new: "v, notFound := st.Find(c.subject, schema, c.filter())\n" +
				"if spelled, _ := c.findEquivalent(ctx, d, st, c.filter(), d.isSpellingOf); spelled != nil {\n" +
				"v = spelled\n}\n",

			caught: by(nodes, "TestUnchangedProducerKeepsItsID"),
		},
		{
			name: "schemas-back-up-before-the-records",
			why:  "Restored records would lack their schemas.",
			file: "transfer/backup/take.go",
			old:  "func (t *taking) copyLogs(ctx context.Context, logs []control.Log) error {",
			new: "func (t *taking) copyLogs(ctx context.Context, logs []control.Log) error {\n" +
				"_ = t.copyConcurrently(ctx, slices.DeleteFunc(slices.Clone(logs), func(l control.Log) bool { return !l.System() }))\n" +
				"t.options.Exclude = []string{control.SchemasLog}",

			caught: by(nodes, "TestIDsKeepTheirMeaning"),
		},
		{
			name: "schemas-register-with-a-grant-on-some-keys",
			why:  "One device could bind all producers of a log to its schema.",
			file: "schemas/registry/login.go",
			old:  "claims.AllowsKey(token.Publish, log, nil)",
			new:  "claims.Allows(token.Publish, log)",

			caught: by(nodes, "TestGrantsFollowTheLogs"),
		},
	}
}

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
