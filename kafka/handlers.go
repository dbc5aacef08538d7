// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"context"

	"golang.org/x/sync/semaphore"

	"margay.dev/kafka/internal/admin"
	"margay.dev/kafka/internal/catalog"
	"margay.dev/kafka/internal/fetch"
	"margay.dev/kafka/internal/groupapi"
	"margay.dev/kafka/internal/groupshards"
	"margay.dev/kafka/internal/metadata"
	"margay.dev/kafka/internal/produce"
	"margay.dev/kafka/internal/records"
	"margay.dev/kafka/internal/shareapi"
	"margay.dev/kafka/internal/sharefetch"
	"margay.dev/kafka/internal/txnapi"
	"margay.dev/kafka/internal/txnservice"
	"margay.dev/wire/control"
)

// This file connects the packages that serve requests to each other, and to the broker.

// services is the state that the handlers of all connections share.
type services struct {
	catalog      *catalog.Catalog
	groups       *groupshards.Shards
	transactions *txnservice.Service
	produce      *produce.Service
	fetch        *fetch.Service
	shareFetch   *sharefetch.Service
	admin        *admin.Service
	shareGroups  *shareapi.Service
}

// newServices calls no method of the broker, which may not exist yet.
func (s *Server) newServices() services {
	cfg := &s.cfg
	// Each of these is nil if the broker lacks it.
	historian, _ := cfg.Broker.(Historian)
	timestamps, _ := cfg.Broker.(TimestampFinder)
	localStarts, _ := cfg.Broker.(LocalStartFinder)
	transactional, _ := cfg.Broker.(TransactionBroker)
	staging, _ := cfg.Broker.(StagingBroker)
	var checkFormat func(control.Format) error
	if checker, ok := cfg.Broker.(FormatChecker); ok {
		checkFormat = checker.CheckFormat
	}
	var previewFormat func(context.Context, control.Format, string) error
	if previewer, ok := cfg.Broker.(FormatPreviewer); ok {
		previewFormat = previewer.PreviewFormat
	}
	var copyBytes func() map[control.ShardRef]int64
	if sizer, ok := cfg.Broker.(CopySizer); ok {
		copyBytes = sizer.CopyBytes
	}

	var all services
	all.catalog = catalog.New(control.Node{ID: cfg.Node, KafkaAddress: cfg.Address}, cfg.Broker, historian)
	all.groups = groupshards.New(groupshards.Config{
		Catalog: all.catalog, Report: s.report, CreateCache: cfg.Groups.CreateCache, Open: s.openForGroups,
		Limits: cfg.Limits, MaxTransactionTimeout: cfg.MaxTransactionTimeout,
	})
	all.transactions = txnservice.New(txnservice.Config{
		Catalog: all.catalog, Groups: all.groups, Report: s.report, Broker: transactional, Staging: staging, Dial: s.openForTransactions,
	})
	all.produce = &produce.Service{
		Catalog: all.catalog, Report: s.report,
		Transcoder: records.NewTranscoder(cfg.Limits), TranscodeBytes: semaphore.NewWeighted(cfg.RequestBytes),
	}
	all.fetch = &fetch.Service{
		Catalog: all.catalog, Report: s.report, Ends: all.transactions, Timestamps: timestamps, LocalStarts: localStarts,
		FetchBytes: s.fetchBytes, Skipped: s.metrics.skipped,
		Converter: fetch.NewConverter(int(cfg.RequestBytes/8), s.metrics.converted),
		Sessions:  fetch.SessionLimit{Bytes: semaphore.NewWeighted(cfg.RequestBytes / 8), Open: s.metrics.sessions},
	}
	all.shareFetch = &sharefetch.Service{Catalog: all.catalog, FetchBytes: s.fetchBytes, Report: s.report}
	all.admin = admin.New(admin.Config{
		Catalog: all.catalog, Report: s.report, MaxBatch: cfg.Limits.Effective().Batch, Dev: s.dev(), CreatesOnUse: s.createsOnUse(),
		Partitions: cfg.Topics.Partitions, Retention: cfg.Topics.Retention, ShardBytes: cfg.Broker.ShardBytes, CopyBytes: copyBytes,
		CheckFormat: checkFormat, PreviewFormat: previewFormat,
	})
	all.shareGroups = s.newShareGroups(&all)
	return all
}

func (s *Server) newShareGroups(all *services) *shareapi.Service {
	cfg := shareapi.Config{Catalog: all.catalog, Groups: all.groups, Calls: all.transactions, Report: s.report, SessionTimeout: s.cfg.SessionTimeout}
	if raiser, ok := s.cfg.Broker.(FormatRaiser); ok {
		cfg.NeedFormat = raiser.NeedFormat
	}
	if dialer, ok := s.cfg.Groups.(PeerDialer); ok {
		cfg.DialBroker = dialer.DialBroker
	}
	return shareapi.New(cfg)
}

func (s *Server) createsOnUse() bool { return s.dev() || s.cfg.Topics.CreateOnUse }

// handlers serve the requests of one connection.
type handlers struct {
	producer     *produce.Producer
	fetcher      *fetch.Fetcher
	shares       *sharefetch.Handler
	metadata     *metadata.Handler
	admin        *admin.Handler
	groups       *groupapi.Handler
	shareGroups  *shareapi.Handler
	transactions *txnapi.Handler
}

func (c *conn) newHandlers() handlers {
	s := c.srv
	var h handlers
	h.producer = s.produce.NewProducer(c.user, c.drain, c.openRelay)
	h.fetcher = s.fetch.NewFetcher(c.user, func() bool { return len(c.queue) > 0 })
	h.shareGroups = s.shareGroups.NewHandler(c.user, c.clusterTokenText, c.running.Go)
	h.admin = s.admin.NewHandler(c.user, h.fetcher.Learn, h.shareGroups)
	h.shares = s.shareFetch.NewHandler(c.user)

	h.metadata = &metadata.Handler{User: c.user, Catalog: s.catalog, Cluster: s.cfg.Cluster, Report: s.report}
	if reporter, ok := s.cfg.Broker.(AbsenceReporter); ok {
		h.metadata.Absent = reporter.Absent
	}
	if s.createsOnUse() {
		h.metadata.CreateMissing = h.admin.CreateMissing
	}

	h.groups = &groupapi.Handler{
		User: c.user, Budget: c.budget, Catalog: s.catalog, Groups: s.groups, Transactions: s.transactions,
		Report: s.report, SessionTimeout: s.cfg.SessionTimeout, InitialRebalanceDelay: s.cfg.initialRebalanceDelay(),
		DeleteShareGroups: h.shareGroups.DeleteGroups, Audit: s.cfg.Audit,
	}
	if dialer, ok := s.cfg.Groups.(PeerDialer); ok {
		h.groups.DialBroker = dialer.DialBroker
	}

	h.transactions = &txnapi.Handler{
		User: c.user, Budget: c.budget, Catalog: s.catalog, Groups: s.groups, Transactions: s.transactions,
		Offsets: h.groups, Report: s.report, CloseAsReplaced: c.closeAsReplaced,
	}
	if broker, ok := s.cfg.Broker.(TransactionBroker); ok {
		h.transactions.Producers = broker.KafkaProducers
	}
	return h
}
