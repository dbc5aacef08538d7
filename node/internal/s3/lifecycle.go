// SPDX-License-Identifier: Apache-2.0

package s3

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7"

	"margay.dev/storage/tier"
	"margay.dev/wire/wait"
)

// This file keeps the store from relying on objects that a lifecycle rule will delete. It has two sources,
// because neither is always available: the bucket's rules, and the header by which a response announces
// the expiry of its object.

// The values of [Config.Lifecycle].
const (
	CheckLifecycle  = "check"
	IgnoreLifecycle = "ignore"
)

const (
	// rulesLife is how long a reading of the rules is used. It is refusalLife once it has failed a call, so
	// that a correction takes effect at once.
	rulesLife   = time.Minute
	refusalLife = time.Second
	// rulesTimeout is below the time for which a check of the store may stall.
	rulesTimeout = 3 * time.Second

	expiryRemedy = "remove the rule from the bucket, and limit streams with --max-age; if the rule is harmless, set tier.lifecycle to ignore"
)

// reading is the result of one attempt to read the bucket's rules.
type reading struct {
	at      time.Time
	rules   rules       // from the latest attempt that has succeeded: a failure does not show that a rule is gone
	failure error       // why this attempt has failed
	refused atomic.Bool // a call has failed with [tier.ErrExpiring] since
}

func (r *reading) current() bool {
	if r.refused.Load() {
		return time.Since(r.at) < refusalLife
	}
	return time.Since(r.at) < rulesLife
}

// checkExpiry returns an error that matches [tier.ErrExpiring] if an object will be deleted. header is that
// of a response for the object, or nil before its upload.
func (s *Store) checkExpiry(ctx context.Context, o tier.Object, header http.Header) error {
	if s.cfg.Lifecycle == IgnoreLifecycle {
		return nil
	}
	r, err := s.currentRules(ctx)
	if err != nil {
		return err
	}
	s.rememberRule(r.rules, header)
	if err := r.expiry(o, header); err != nil {
		r.refused.Store(true)
		return err
	}
	return nil
}

func (r *reading) expiry(o tier.Object, header http.Header) error {
	if found := r.rules.deleting(o.Name, o.Size); found != nil {
		return fmt.Errorf("%w (rule %.200q): %s", tier.ErrExpiring, found.ID, expiryRemedy)
	}
	announced := header.Get("X-Amz-Expiration")
	refuted := r.failure == nil && r.rules.refute(announced)
	if refuted || !strings.Contains(announced, "expiry-date") { // a directory bucket sends "NotImplemented"
		announced = header.Get("X-Goog-Expiration")
	}
	switch {
	case announced == "":
		return nil
	case r.failure != nil:
		return fmt.Errorf("%w (%#.200q): %s; the bucket's rules would show that, but cannot be read: %s",
			tier.ErrExpiring, announced, expiryRemedy, r.failure.Error()) // not wrapped: it may match ErrUnavailable
	}
	return fmt.Errorf("%w (%#.200q): %s", tier.ErrExpiring, announced, expiryRemedy)
}

// currentRules reads the rules if that is due. It fails only if ctx ends.
func (s *Store) currentRules(ctx context.Context) (*reading, error) {
	if last := s.reading.Load(); last.current() {
		return last, nil
	}
	select {
	case s.readingTurn <- struct{}{}:
		defer func() { <-s.readingTurn }()
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	defer wait.Progress(ctx)
	last := s.reading.Load()
	if last.current() { // another caller has read them
		return last, nil
	}
	found, err := s.readRules(ctx)
	if err != nil && ctx.Err() != nil { // a caller's impatience must not suspend the check for others
		return nil, context.Cause(ctx)
	}
	if err != nil {
		found = last.rules
	}
	next := &reading{at: time.Now(), rules: found, failure: err}
	s.reading.Store(next)
	return next, nil
}

func (s *Store) readRules(ctx context.Context) (rules, error) {
	ctx, cancel := context.WithTimeout(ctx, rulesTimeout)
	defer cancel()
	// The library's parser keeps only one transition of each rule.
	var document []byte
	_, err := s.core.GetBucketLifecycle(context.WithValue(ctx, documentKey{}, &document), s.cfg.Bucket)
	refusal, refused := errors.AsType[minio.ErrorResponse](err)
	switch {
	case document != nil:
		return parseRules(s.prefix, document)
	case strings.HasPrefix(refusal.Code, "NoSuchLifecycle"): // Alibaba's code ends there
		return rules{}, nil
	case refused: // not through explain: the keys may be valid for all other requests
		return rules{}, fmt.Errorf("%s responded with status %d, %.60q", s.cfg.Endpoint.Host, refusal.StatusCode, refusal.Code)
	}
	return rules{}, err
}

// noteOwner records the result of [Store.Expiry]. Brokers reread the owner while streams are tiered, so
// this also finds a rule that is added while nothing is uploaded.
func (s *Store) noteOwner(ctx context.Context, size int, header http.Header) {
	s.past.claimed.Store(true)
	err := s.checkExpiry(ctx, tier.Object{Name: tier.OwnerName, Size: int64(size)}, header)
	if err == nil || errors.Is(err, tier.ErrExpiring) {
		s.ownerExpiry.Store(&err)
	}
}

// Expiry returns an error if the latest read of the store's owner showed a rule that deletes objects. It
// sends no request. Such a rule fails no read, because the records must stay readable.
func (s *Store) Expiry() error {
	if err := s.ownerExpiry.Load(); err != nil && *err != nil {
		return fmt.Errorf("keep %s in %s: %w", tier.OwnerName, s, *err)
	}
	return nil
}

// Warning describes a risk from lifecycle rules that [Store.Expiry] does not report, or returns "". It sends
// no request.
func (s *Store) Warning() string {
	r := s.reading.Load()
	if r.failure != nil {
		return fmt.Sprintf("the lifecycle rules of %s are unchecked, and might delete its objects: %v; "+
			"allow s3:GetLifecycleConfiguration, or check them yourself and set tier.lifecycle to ignore", s, r.failure)
	}
	if found := r.rules.find((*rule).deletes); found != nil && s.Expiry() == nil {
		return fmt.Sprintf("the lifecycle rule %.200q deletes objects of some names or sizes in %s, whose uploads therefore fail: %s",
			found.ID, s, expiryRemedy)
	}
	if found := r.rules.find((*rule).archives); found != nil {
		return fmt.Sprintf("the lifecycle rule %.200q archives objects of %s, whose records then cannot be read: "+
			"remove it; if it is harmless, set tier.lifecycle to ignore", found.ID, s)
	}
	return ""
}
