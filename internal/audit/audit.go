// SPDX-License-Identifier: Apache-2.0

// Package audit describes the destructive commands that a node records. The broker, the Kafka listener
// and the schema registry report them to a [Recorder]. The node keeps their entries in its spool, and
// forwards them to the control plane at [Path].
package audit

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"strings"

	"margay.dev/internal/brokerapi"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// Path stores a broker's entries. The request is a list of at most [MaxBatch] [control.AuditEntry], and
// the response is empty.
const Path = brokerapi.Prefix + "audit"

const (
	// MaxBatch bounds the entries of one commit, because other changes to the catalog wait behind it.
	MaxBatch = 500
	// MaxDetail bounds [control.AuditEntry.Detail], in bytes.
	MaxDetail = 400
)

// The actions of a node's entries. If the REST API has the command, its action is the operation's id.
const (
	Trim               = "trim-records"
	Purge              = "purge-messages"
	AcceptLoss         = "accept-loss"
	DeleteCursor       = "delete-cursor"
	DeleteSchedule     = "delete-schedule"
	DeleteGroup        = "delete-group"
	UpdateGroup        = "update-group-settings"
	PauseGroup         = "pause-group"
	ResumeGroup        = "resume-group"
	SeekGroup          = "seek-group"
	ResetGroup         = "reset-group"
	DiscardDeadLetters = "discard-dead-letters"
	CancelMessage      = "cancel-message"
	RescheduleMessage  = "reschedule-message"

	DeleteKafkaGroup   = "delete-kafka-group"
	DeleteKafkaOffsets = "delete-kafka-offsets"

	DeleteSubject       = "delete-subject"
	DeleteSchemaVersion = "delete-schema-version"
	SetSchemaConfig     = "set-schema-config"
	ResetSchemaConfig   = "reset-schema-config"
	SetSchemaMode       = "set-schema-mode"
	ResetSchemaMode     = "reset-schema-mode"

	// RestoreCatalog is the action of the first entry after a restore, at which the ids jump.
	RestoreCatalog = "restore-catalog"
	// Overflow is the action of an entry that only counts others.
	Overflow = "overflow"
)

// Command is an authorized command that is about to run, or its part for one shard.
type Command struct {
	Caller
	Action string
	Resource
	// If HasShard is set, the parts for other shards share this one's entry.
	HasShard bool
	Shard    uint32
	// Detail has positions or settings, as "name=value". It must hold no contents of a record or a schema.
	Detail string
}

// Caller has the fields of [control.AuditEntry] that say who sent a command.
type Caller struct {
	Actor, Subject, Address, RequestID string
}

// CallerOf describes the holder of a token, who is connected from remote, a host and port. If the control
// plane sends a command for a REST request, the result describes that request's caller.
func CallerOf(claims *token.Claims, remote string) Caller {
	if c := claims.OnBehalfOf; c.Actor != "" {
		return Caller(c)
	}
	caller := Caller{Subject: claims.Subject, Address: remote}
	if name := cmp.Or(claims.Name, claims.Subject); name != "" { // developer mode has no login
		caller.Actor = claims.Tenant + "/" + name
	}
	if peer, err := netip.ParseAddrPort(remote); err == nil {
		caller.Address = peer.Addr().Unmap().String()
	}
	return caller
}

// Resource is the target of a command.
type Resource struct {
	Tenant string // the resource's owner, whose administrators see the entry
	Path   string // in the form of the REST API's paths
}

// InNamespace returns the resource with the given path elements below a namespace.
func InNamespace(tenant, namespace string, elements ...string) Resource {
	path := append([]string{"v1", "tenants", tenant, "namespaces", namespace}, elements...)
	for i, element := range path {
		path[i] = url.PathEscape(element)
	}
	return Resource{Tenant: tenant, Path: "/" + strings.Join(path, "/")}
}

// InLog returns a log, or the resource with the given path elements below it.
func InLog(log *control.Log, elements ...string) Resource {
	return InNamespace(log.Tenant, log.Namespace, append([]string{"logs", log.Name}, elements...)...)
}

// Recorder records a command before it runs. It never refuses one, and may wait briefly for the disk, so a
// shard's turn must not call it.
type Recorder func(Command) Finish

// Finish reports a command's result. It does no I/O, and must be called exactly once.
type Finish func(error)

// ErrUnchanged is passed to a [Finish] if the command has succeeded, and has certainly changed nothing.
var ErrUnchanged = errors.New("the command changed nothing")

// Begin calls r. A nil Recorder records nothing.
func (r Recorder) Begin(c Command) Finish {
	if r == nil {
		return func(error) {}
	}
	return r(c)
}

// Result returns the [control.AuditEntry.Result] of a command that has ended with err.
func Result(err error) string {
	switch e := code.From(err); {
	case e == nil || errors.Is(err, ErrUnchanged):
		return control.AuditOK
	case e.Class == code.ClassUnknown || e.Code == code.Timeout || e.Code == code.Cancelled:
		return code.OutcomeUnknown.Error() // the shard may still apply the command
	default:
		return e.Code.Error()
	}
}

// CleanDetail cuts a detail to [MaxDetail], and replaces each character that JSON would escape or a
// terminal might interpret.
func CleanDetail(detail string) string {
	detail = strings.Map(func(r rune) rune {
		if r < ' ' || r > '~' || strings.ContainsRune(`"\<>&`, r) {
			return '?'
		}
		return r
	}, detail)
	if len(detail) > MaxDetail {
		return fmt.Sprintf("%.*s...", MaxDetail-len("..."), detail)
	}
	return detail
}
