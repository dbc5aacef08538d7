// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"net/http"
	"slices"
	"time"

	"margay.dev/controlplane/identity"
	"margay.dev/controlplane/internal/logs"
	"margay.dev/controlplane/internal/store"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

// caller is the broker that sent a request.
type caller struct {
	node        string
	incarnation brokerapi.Incarnation
	head        store.Head
	member      string // the id in the certificate of a joined node
	key         string // the certificate's public key
}

// refusalError carries a refusal out of a transaction.
type refusalError brokerapi.Refusal

func (r refusalError) Error() string { return string(r) }

// check refuses a broker that follows another history of the catalog or is not registered.
func (from caller) check(st *store.State) error {
	if err := from.checkRestored(st); err != nil {
		return err
	}
	if err := from.checkMember(st); err != nil {
		return err
	}
	switch n := st.Nodes[from.node]; {
	case st.Removed[from.node].Removed && st.Removed[from.node].Incarnation.Disk == from.incarnation.Disk:
		return refusalError(brokerapi.Removed)
	case !st.Knows(from.head):
		return refusalError(brokerapi.Diverged)
	case slices.Contains(n.Former, from.incarnation.StartID): // first, because a migration lists the registered process
		return refusalError(brokerapi.Superseded)
	case n.Incarnation == from.incarnation:
		return nil
	}
	return refusalError(brokerapi.Unregistered)
}

// admit calls f if the caller passes its check. The cache may lag behind the instance that the
// broker used last, so a refusal is confirmed against the database.
func (c *Coordinator) admit(ctx context.Context, from caller, f func(*store.State)) (err error) {
	try := func(st *store.State) error {
		err := from.check(st)
		if err == nil {
			f(st)
		}
		return err
	}
	if c.store.Cached(func(st *store.State) { err = try(st) }); err != nil {
		err = c.store.View(ctx, try)
	}
	if errors.Is(err, refusalError(brokerapi.Diverged)) {
		c.heardDiverged.Store(true)
	}
	return err
}

// Handler serves the requests of package brokerapi. The listener must verify client certificates.
func (c *Coordinator) Handler(cluster string) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("POST "+brokerapi.RegisterPath, handle(cluster, c.register))
	mux.Handle("POST "+brokerapi.HeartbeatPath, handle(cluster, c.heartbeat))
	mux.Handle("POST "+brokerapi.ChangesPath, handle(cluster, c.changes))
	mux.Handle("POST "+brokerapi.LeadPath, handle(cluster, c.lead))
	mux.Handle("POST "+brokerapi.ForgetPath, handle(cluster, c.forget))
	mux.Handle("POST "+brokerapi.RecoverPath, handle(cluster, c.recover))
	mux.Handle("POST "+brokerapi.LaggingPath, handle(cluster, c.lagging))
	mux.Handle("POST "+brokerapi.MeasurePath, handle(cluster, c.measurePoll))
	mux.Handle("POST "+brokerapi.KafkaGroupsPath, c.commandHandler(cluster, c.Logs().CreateKafkaGroups))
	mux.Handle("POST "+brokerapi.KafkaTransactionsPath, c.commandHandler(cluster, c.EnableTransactions))
	mux.Handle("POST "+brokerapi.SchemasPath, c.commandHandler(cluster, c.Logs().CreateSchemas))
	mux.Handle("POST "+brokerapi.KeysPath, handle(cluster, c.keys))
	return mux
}

// ForBrokers serves another package's function as a request of package brokerapi, to registered brokers only.
func ForBrokers[In, Out any](c *Coordinator, cluster string, f func(context.Context, In) (Out, error)) http.Handler {
	return handle(cluster, func(ctx context.Context, from caller, in In) (out Out, err error) {
		if err := c.admit(ctx, from, func(*store.State) {}); err != nil {
			return out, err
		}
		return f(ctx, in)
	})
}

// commandHandler is like [ForBrokers] for a request without arguments or a result.
func (c *Coordinator) commandHandler(cluster string, f func(context.Context) error) http.Handler {
	return ForBrokers(c, cluster, func(ctx context.Context, _ struct{}) (struct{}, error) { return struct{}{}, f(ctx) })
}

func handle[In, Out any](cluster string, f func(context.Context, caller, In) (Out, error)) http.HandlerFunc {
	serve := func(w http.ResponseWriter, r *http.Request) (out Out, err error) {
		if r.TLS == nil || len(r.TLS.VerifiedChains) == 0 {
			return out, code.New(code.PermissionDenied, "a client certificate from the cluster's CA is required")
		}
		node := r.TLS.VerifiedChains[0][0].Subject.CommonName
		var req brokerapi.Request[In]
		switch err := json.NewDecoder(http.MaxBytesReader(w, r.Body, brokerapi.MaxBody)).Decode(&req); {
		case err != nil:
			return out, code.New(code.BadRequest, "decode request: %w", err)
		case req.Cluster != cluster:
			return out, code.New(code.PermissionDenied, "broker %s belongs to cluster %.100q, not %q", node, req.Cluster, cluster)
		case !control.ValidName(node) || req.Incarnation.StartID == "":
			return out, code.New(code.PermissionDenied, "a valid node name and an incarnation (the id of this broker run) are required")
		}
		leaf := r.TLS.VerifiedChains[0][0]
		return f(r.Context(), caller{node, req.Incarnation, req.Head, identity.MemberID(leaf), identity.PublicKey(leaf)}, req.Body)
	}
	return func(w http.ResponseWriter, r *http.Request) {
		out, err := serve(w, r)
		res := brokerapi.Response[Out]{Body: out}
		if refusal, ok := errors.AsType[refusalError](err); ok {
			res = brokerapi.Response[Out]{Refusal: brokerapi.Refusal(refusal)}
		} else if err != nil {
			WriteProblem(w, err)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(res) // fails only if the caller has disconnected
	}
}

// WriteProblem responds with the problem document for err.
func WriteProblem(w http.ResponseWriter, err error) {
	p := control.NewProblem(code.From(logs.Coded(err)), "")
	w.Header().Set("Content-Type", control.ProblemType)
	w.WriteHeader(p.Status)
	_ = json.NewEncoder(w).Encode(p) // fails only if the caller has disconnected
}

func (c *Coordinator) heartbeat(ctx context.Context, from caller, r brokerapi.Report) (out brokerapi.Receipt, err error) {
	r.Node, r.Incarnation = from.node, from.incarnation
	out.Time, out.Formats = time.Now(), c.Formats
	err = c.admit(ctx, from, func(st *store.State) {
		c.receive(report{Report: r, head: from.head, received: out.Time})
		out.Version, out.Usage = st.Head.Version, c.usageElsewhere(from.node)
		out.Draining = st.Nodes[from.node].Draining
		out.Tier = c.tier.orderFor(from.node)
		out.StoreJobs = c.storeJobs.exchange(from.node, r.StoreResults)
	})
	c.noteDenial(from.node, err)
	return out, err
}

func (c *Coordinator) changes(ctx context.Context, from caller, r brokerapi.ChangesRequest) (out brokerapi.Changes, err error) {
	timeout := time.After(brokerapi.PollWait)
	for {
		changed := c.store.Changed()
		err := c.admit(ctx, from, func(st *store.State) {
			out.Head = st.Head
			if st.Head == from.head {
				return
			}
			out.Change = new(st.Since(from.head.Version))
			if r.AccessDiffs && !out.Change.Full && out.Change.Access != nil {
				out.Change.Access, out.AccessDiff = nil, st.AccessSince(from.head.Version)
			}
		})
		if err != nil || out.Change != nil {
			return out, err
		}
		select {
		case <-changed:
		case <-timeout:
			return out, nil
		case <-ctx.Done():
			return out, ctx.Err()
		}
	}
}

func (c *Coordinator) lead(ctx context.Context, from caller, refs brokerapi.Lead) (granted []brokerapi.Assignment, err error) {
	err = c.store.Transact(ctx, func(tx *store.Tx) error {
		granted = tx.Lead(from.node, refs)
		return from.check(tx.State)
	})
	return granted, err
}

func (c *Coordinator) forget(ctx context.Context, from caller, ids brokerapi.Forget) (struct{}, error) {
	return struct{}{}, c.store.Transact(ctx, func(tx *store.Tx) error {
		tx.Forget(from.node, ids)
		return from.check(tx.State)
	})
}

// noteDenial remembers why a broker's request was denied, if it was. Such a broker counts as down
// although it may be running, and this is the only reason that the status can give.
func (c *Coordinator) noteDenial(node string, err error) {
	denial, ok := errors.AsType[*code.Error](err)
	if !ok || denial.Code != code.PermissionDenied {
		return
	}
	var listed bool
	c.store.Cached(func(st *store.State) { _, listed = st.Nodes[node] })
	if listed { // which bounds the map
		c.mu.Lock()
		defer c.mu.Unlock()
		c.denials[node] = denial.Message
	}
}

func (c *Coordinator) latestDenials() map[string]string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return maps.Clone(c.denials)
}

// keys serves [brokerapi.KeysPath].
func (c *Coordinator) keys(ctx context.Context, from caller, r brokerapi.KeysRequest) (out brokerapi.KeyChanges, err error) {
	// This instance may lag behind the one that sent those keys. It must not replace them with older ones.
	var known bool
	c.store.Cached(func(st *store.State) { known = st.Knows(r.Head) })
	if !known {
		if err := c.store.Refresh(ctx); err != nil {
			return out, err
		}
	}
	timeout := time.After(brokerapi.PollWait)
	for {
		changed := c.store.Changed()
		err := c.admit(ctx, from, func(st *store.State) { out = st.KeysSince(r.Head, r.NeedProviders) })
		if err != nil || out.Head != r.Head || r.NeedProviders {
			return out, err
		}
		select {
		case <-changed:
		case <-timeout:
			return out, nil
		case <-ctx.Done():
			return out, ctx.Err()
		}
	}
}

const (
	// auditWait bounds a removal's wait for the audit entries of a draining broker.
	auditWait = 3 * time.Second
	auditPoll = 100 * time.Millisecond
)

// AuditHandler is like [ForBrokers] for a broker's audit entries. It passes the name in the broker's
// certificate to record, so that no broker can write another's entries.
func (c *Coordinator) AuditHandler(cluster string, record func(ctx context.Context, node string, entries []control.AuditEntry) error) http.Handler {
	return handle(cluster, func(ctx context.Context, from caller, entries []control.AuditEntry) (none struct{}, _ error) {
		if err := c.admit(ctx, from, func(*store.State) {}); err != nil {
			return none, err
		}
		return none, record(ctx, from.node, entries)
	})
}

// forwardsAudit reports whether a draining broker is running, and has audit entries left to forward.
func (s *clusterState) forwardsAudit(node string) bool {
	r, running := s.live[node]
	return running && s.Nodes[node].Draining && r.AuditEntries > 0
}

// awaitAudit delays a removal that has not waited for its drain. A removed broker can forward nothing.
func (c *Coordinator) awaitAudit(ctx context.Context, node string) {
	for until := time.Now().Add(auditWait); time.Now().Before(until); {
		var forwards bool
		c.withClusterState(ctx, func(s *clusterState) { forwards = s.forwardsAudit(node) })
		if !forwards || !wait.Sleep(ctx, auditPoll) {
			return
		}
	}
}
