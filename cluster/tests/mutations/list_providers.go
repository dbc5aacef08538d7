// SPDX-License-Identifier: Apache-2.0

package main

// providerRules are the rules for the tokens of providers.
func providerRules() []mutation {
	const (
		plane    = "controlplane"
		audience = plane + "/internal/sso/audience.go"
	)
	return []mutation{
		{
			name: "provider-ignores-the-audience", why: "A token for another service would log in.",
			file: audience, old: "case !c.has(claim, p.Audience):", new: "case false:",
			caught: by(plane, "TestTokensOfCommonProviders"),
		},
		{
			name: "provider-takes-every-token-for-an-access-token", why: "Another client could log in with its user's ID token.",
			file: audience, old: "case !c.isAccessToken(headerType):", new: "case false:",
			caught: by(plane, "TestTokensOfCommonProviders"),
		},
		{
			name: "provider-audience-claim-overrides-aud", why: "A client's token for another service would log in.",
			file: audience, old: "if len(c.values(claim)) == 0 {", new: `if len(c.values(claim)) == 0 || c.has(p.AudienceClaim, p.Audience) {`,
			caught: by(plane, "TestAudienceClaimAdmitsOnlyTokensWithoutAnAudience"),
		},
		{
			name: "provider-splits-every-claim", why: `The group "former admins" would get the role of "admins".`,
			file: plane + "/internal/sso/claims.go", old: `name != "scope" && name != "scp" || `, new: "",
			caught: by(plane, "TestOnlyScopesAreSplitAtSpaces"),
		},
		{
			name: "provider-is-guessed", why: "A client could land in the wrong tenant.",
			file: plane + "/internal/sso/select.go", old: "case len(ofAudience) == 1:", new: "case len(ofAudience) > 0:",
			caught: by(plane, "TestIssuerSelectsItsOnlyProvider"),
		},
	}
}
