// SPDX-License-Identifier: Apache-2.0

package admin

import (
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

type (
	// ScopeSpec describes a tenant or a namespace to create.
	ScopeSpec = control.ScopeSpec
	// Grant allows actions on logs. [token.ParseGrant] reads one in the notation of the command line.
	Grant = token.Grant
	// RoleSpec is a named set of grants.
	RoleSpec = control.RoleSpec
	// APIKeySpec describes an API key to create.
	APIKeySpec = control.APIKeySpec
	// ProviderSpec describes an OpenID Connect provider.
	ProviderSpec = control.ProviderSpec
	// Quota limits a tenant or a log.
	Quota = control.Quota
	// Manifest is the configuration of tenants, as exported and applied.
	Manifest = control.Manifest
	// ApplyOptions qualify [control.Tenancy.ApplyFile], which applies the file of `margay apply`.
	ApplyOptions = control.ApplyOptions
)
