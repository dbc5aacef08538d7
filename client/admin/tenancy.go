// SPDX-License-Identifier: Apache-2.0

package admin

import (
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

type (
	// ScopeSpec describes a tenant or a namespace to create.
	// Its fields:
	//
	//	go doc margay.dev/wire/control.ScopeSpec
	ScopeSpec = control.ScopeSpec
	// Grant allows actions on logs. [token.ParseGrant] reads one in the notation of the command line.
	// Its fields:
	//
	//	go doc margay.dev/wire/token.Grant
	Grant = token.Grant
	// RoleSpec is a named set of grants.
	// Its fields:
	//
	//	go doc margay.dev/wire/control.RoleSpec
	RoleSpec = control.RoleSpec
	// APIKeySpec describes an API key to create.
	// Its fields:
	//
	//	go doc margay.dev/wire/control.APIKeySpec
	APIKeySpec = control.APIKeySpec
	// ProviderSpec describes an OpenID Connect provider.
	// Its fields:
	//
	//	go doc margay.dev/wire/control.ProviderSpec
	ProviderSpec = control.ProviderSpec
	// Quota limits a tenant or a log.
	// Its fields:
	//
	//	go doc margay.dev/wire/control.Quota
	Quota = control.Quota
	// Manifest is the configuration of tenants, as exported and applied.
	// Its fields:
	//
	//	go doc margay.dev/wire/control.Manifest
	Manifest = control.Manifest
	// ApplyOptions qualify [control.Tenancy.ApplyFile], which applies the file of `margay apply`.
	ApplyOptions = control.ApplyOptions
)
