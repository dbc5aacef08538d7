// SPDX-License-Identifier: Apache-2.0

package s3

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"strings"
	"time"

	"margay.dev/storage/tier"
	"margay.dev/wire/wait"
)

const (
	// The backoff doubles, and its sum exceeds a second: Google allows one change of a name each second.
	maxAttempts  = 5
	firstBackoff = 100 * time.Millisecond
	// firstSilence is how long a read waits for its next byte. It doubles, so that a slow store works too.
	firstSilence = 2 * time.Second
	// maxDocument bounds a response that is not an object. A page of a listing has at most 1,000 keys.
	maxDocument = 16 << 20
)

// attempt is one try of a request. It travels in the request's context, because the library hides a
// response's headers and the cause of a network error.
type attempt struct {
	silence   time.Duration // how long a read may receive nothing
	header    http.Header   // the response's header
	transient bool          // another attempt may succeed
}

type attemptKey struct{}

// documentKey may hold a *[]byte in a request's context. It receives the body of a response with status 200.
type documentKey struct{}

// retry is the policy of every request. It repeats try after a network error, a silence or an overloaded
// server. If it runs out of attempts or time, the error matches [tier.ErrUnavailable].
func retry(ctx context.Context, attempts int, try func(context.Context, *attempt) error) error {
	for i := 0; ; i++ {
		a := &attempt{silence: firstSilence << i}
		err := try(context.WithValue(ctx, attemptKey{}, a), a)
		if err == nil || !a.transient {
			return err
		}
		backoff := firstBackoff << i
		if i+1 == attempts || !wait.Sleep(ctx, backoff-rand.N(backoff/4)) {
			return fmt.Errorf("%w: %w", tier.ErrUnavailable, err)
		}
	}
}

func isTransient(status int) bool {
	return status == http.StatusRequestTimeout || status == http.StatusTooManyRequests ||
		(status >= http.StatusInternalServerError && status != http.StatusNotImplemented)
}

// hasTransientCode reports whether a refusal's error code is transient although its status is not. It leaves
// the body readable from its start.
func hasTransientCode(response *http.Response) bool {
	if response.StatusCode != http.StatusBadRequest && response.StatusCode != http.StatusConflict {
		return false
	}
	const codeWithin = 4 << 10
	body := bufio.NewReaderSize(response.Body, codeWithin)
	start, _ := body.Peek(codeWithin) // most bodies are shorter; watchedBody notes a failure
	response.Body = struct {
		io.Reader
		io.Closer
	}{body, response.Body}
	_, rest, _ := strings.Cut(string(start), "<Code>")
	code, _, _ := strings.Cut(rest, "</Code>")
	switch code {
	case "RequestTimeout", "OperationAborted", // of S3
		"Throttling", "ThrottlingException", "KMS.ThrottlingException", "RequestLimitExceeded", "RequestThrottled",
		"IDPCommunicationError": // of STS
		return true
	}
	return false
}

// retrier is a transport that applies [retry]. A transfer of an object calls retry itself, so that its
// body is not buffered here. Other requests are repeated one by one, such as each page of a listing.
type retrier struct{ next http.RoundTripper }

func (t retrier) RoundTrip(r *http.Request) (response *http.Response, err error) {
	if a, ok := r.Context().Value(attemptKey{}).(*attempt); ok {
		return t.send(r, a)
	}
	err = retry(r.Context(), maxAttempts, func(ctx context.Context, a *attempt) (err error) {
		response, err = t.sendBuffered(r.Clone(ctx), a) //nolint:bodyclose // it is in memory
		return err
	})
	return response, err
}

func (t retrier) sendBuffered(r *http.Request, a *attempt) (_ *http.Response, err error) {
	if r.GetBody != nil {
		if r.Body, err = r.GetBody(); err != nil {
			return nil, err
		}
	}
	response, err := t.send(r, a)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(http.MaxBytesReader(nil, response.Body, maxDocument))
	if err != nil {
		return nil, err
	}
	if a.transient {
		return nil, fmt.Errorf("%s responded with status %d: %.200q", r.URL.Host, response.StatusCode, body)
	}
	if document, wanted := r.Context().Value(documentKey{}).(*[]byte); wanted && response.StatusCode == http.StatusOK {
		*document = body
	}
	response.Body = io.NopCloser(bytes.NewReader(body))
	return response, nil
}

// send makes one attempt, and records its outcome in a. It reports progress to the request's context.
func (t retrier) send(r *http.Request, a *attempt) (*http.Response, error) {
	ctx, cancel := context.WithCancelCause(r.Context())
	silent := time.AfterFunc(a.silence, func() {
		// An abandoned change could take effect after its repetition, and after the caller's next change.
		if r.Method == http.MethodGet || r.Method == http.MethodHead {
			cancel(fmt.Errorf("%s sent nothing for %v", r.URL.Host, a.silence))
		}
	})
	sent := r.WithContext(ctx)
	if r.ContentLength > wait.Step {
		sent.Body = wait.Body(ctx, r.Body)
	}
	response, err := t.next.RoundTrip(sent)
	if err != nil {
		silent.Stop()
		cancel(nil)
		_, untrusted := errors.AsType[*tls.CertificateVerificationError](err)
		a.transient = !untrusted
		return nil, err
	}
	a.header = response.Header
	a.transient = isTransient(response.StatusCode)
	response.Body = &watchedBody{body: wait.Body(ctx, response.Body), attempt: a, silent: silent, cancel: cancel}
	if hasTransientCode(response) {
		a.transient = true
	}
	return response, nil
}

// watchedBody is a response's body that fails if it falls silent.
type watchedBody struct {
	body    io.ReadCloser
	attempt *attempt
	silent  *time.Timer
	cancel  context.CancelCauseFunc
}

func (b *watchedBody) Read(p []byte) (int, error) {
	b.silent.Reset(b.attempt.silence)
	n, err := b.body.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		b.attempt.transient = true
	}
	return n, err
}

func (b *watchedBody) Close() error {
	b.silent.Stop()
	defer b.cancel(nil)
	return b.body.Close()
}
