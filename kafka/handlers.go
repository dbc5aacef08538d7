// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"golang.org/x/sync/semaphore"

	"margay.dev/internal/brokerapi"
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
	var all services
	all.catalog = catalog.New(brokerapi.Node{ID: cfg.Node, KafkaAddress: cfg.Address}, cfg.Broker)
	all.groups = groupshards.New(groupshards.Config{
		Catalog: all.catalog, Report: s.report, CreateCache: cfg.Groups.CreateCache, Open: s.openForGroups,
		Limits: cfg.Limits, MaxTransactionTimeout: cfg.MaxTransactionTimeout,
	})
	all.transactions = txnservice.New(txnservice.Config{
		Catalog: all.catalog, Groups: all.groups, Report: s.report, Broker: cfg.Broker, Dial: s.openForTransactions,
	})
	converter := fetch.NewConverter(int(cfg.RequestBytes/8), s.metrics.converted)
	all.produce = &produce.Service{
		Catalog: all.catalog, Report: s.report, KeepOriginal: converter.KeepOriginal,
		Transcoder: records.NewTranscoder(cfg.Limits), TranscodeBytes: semaphore.NewWeighted(cfg.RequestBytes),
	}
	all.fetch = &fetch.Service{
		Catalog: all.catalog, Report: s.report, Ends: all.transactions, Broker: cfg.Broker,
		FetchBytes: s.fetchBytes, Skipped: s.metrics.skipped,
		Converter: converter,
		Sessions:  fetch.SessionLimit{Bytes: semaphore.NewWeighted(cfg.RequestBytes / 8), Open: s.metrics.sessions},
	}
	all.shareFetch = &sharefetch.Service{Catalog: all.catalog, FetchBytes: s.fetchBytes, Report: s.report}
	all.admin = admin.New(admin.Config{
		Catalog: all.catalog, Report: s.report, MaxBatch: cfg.Limits.Effective().Batch, Dev: s.dev(), CreatesOnUse: s.createsOnUse(),
		Partitions: cfg.Topics.Partitions, Retention: cfg.Topics.Retention, ShardBytes: cfg.Broker.ShardBytes, CopyBytes: cfg.Broker.CopyBytes,
	})
	all.shareGroups = shareapi.New(shareapi.Config{
		Catalog: all.catalog, Groups: all.groups, Calls: all.transactions, Report: s.report,
		SessionTimeout: cfg.SessionTimeout, DialBroker: cfg.Groups.DialBroker,
	})
	return all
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

	h.metadata = &metadata.Handler{User: c.user, Catalog: s.catalog, Cluster: s.cfg.Cluster, Report: s.report, Absent: s.cfg.Broker.Absent}
	if s.createsOnUse() {
		h.metadata.CreateMissing = h.admin.CreateMissing
	}

	h.groups = &groupapi.Handler{
		User: c.user, Budget: c.budget, Catalog: s.catalog, Groups: s.groups, Transactions: s.transactions,
		Report: s.report, SessionTimeout: s.cfg.SessionTimeout, InitialRebalanceDelay: s.cfg.initialRebalanceDelay(),
		DeleteShareGroups: h.shareGroups.DeleteGroups, Audit: s.cfg.Audit, DialBroker: s.cfg.Groups.DialBroker,
	}

	h.transactions = &txnapi.Handler{
		User: c.user, Budget: c.budget, Catalog: s.catalog, Groups: s.groups, Transactions: s.transactions,
		Offsets: h.groups, Report: s.report, CloseAsReplaced: c.closeAsReplaced, Producers: s.cfg.Broker.KafkaProducers,
	}
	return h
}
