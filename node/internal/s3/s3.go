// SPDX-License-Identifier: Apache-2.0

// Package s3 is a [tier.Store] in a bucket of Amazon S3 or of a compatible server.
//
// It uses only single-part uploads and single deletions, because the others can report a failure
// inside a successful response. It reads nothing from the environment.
package s3

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/s3utils"
	"github.com/minio/minio-go/v7/pkg/signer"

	"margay.dev/controlplane/identity"
	"margay.dev/storage/tier"
	"margay.dev/wire/netdial"
)

// Config locates a store. Endpoint, Region, Bucket and Credentials are required.
type Config struct {
	Endpoint *url.URL // the server's scheme and host
	Region   string
	Bucket   string
	Prefix   string // the folder in the bucket, without a slash at either end
	CA       string // file with the certificates that verify the endpoints; default the system's

	// Addressing is [PathStyle] or [VirtualHost]. By default, only well-known endpoints get virtual hosts.
	Addressing string
	// Lifecycle is [CheckLifecycle], the default, or [IgnoreLifecycle].
	Lifecycle string

	Encryption  Encryption
	Credentials Credentials
}

// Store implements [tier.Store].
type Store struct {
	cfg       Config
	prefix    string // the start of every key; empty, or ends with a slash
	core      *minio.Core
	keys      *keyring
	transport http.RoundTripper

	reading     atomic.Pointer[reading] // the latest attempt to read the lifecycle rules; never nil
	readingTurn chan struct{}           // capacity 1; held during an attempt
	ownerExpiry atomic.Pointer[error]   // the result of [Store.Expiry]
	past        ruleMemory
}

// Open returns a store. It sends no request.
func Open(cfg Config) (*Store, error) {
	s := &Store{cfg: cfg}
	transport, err := newTransport(cfg.CA)
	if err == nil {
		err = s.open(transport)
	}
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", s, err)
	}
	return s, nil
}

// open prepares a store that sends all requests through transport, including those for keys.
func (s *Store) open(transport http.RoundTripper) (err error) {
	s.transport = transport
	s.reading.Store(new(reading))
	s.readingTurn = make(chan struct{}, 1)
	if s.cfg.Prefix != "" {
		s.prefix = s.cfg.Prefix + "/"
	}
	if s.keys, err = s.cfg.Credentials.open(retrier{transport}); err != nil {
		return err
	}
	s.core, err = minio.NewCore(s.cfg.Endpoint.Host, &minio.Options{
		Creds:        credentials.New(s.keys),
		Secure:       s.cfg.Endpoint.Scheme == "https",
		Transport:    pinHost(&s.cfg, s.keys, retrier{transport}),
		BucketLookup: s.cfg.lookup(),
		Region:       s.cfg.Region, // without one, the library would ask the server for it
		MaxRetries:   1,            // the number of attempts; its policy would not cover a response's body
	})
	return err
}

func newTransport(caFile string) (*http.Transport, error) {
	config := &tls.Config{MinVersion: tls.VersionTLS12}
	if caFile != "" {
		pem, err := identity.ReadPEM(caFile)
		if err != nil {
			return nil, err
		}
		config.RootCAs = x509.NewCertPool()
		if !config.RootCAs.AppendCertsFromPEM(pem) {
			return nil, fmt.Errorf("%s holds no PEM certificate", caFile)
		}
	}
	return &http.Transport{
		DialContext:     netdial.Dialer{Timeout: 10 * time.Second}.DialContext,
		TLSClientConfig: config, TLSHandshakeTimeout: 10 * time.Second,
		ResponseHeaderTimeout: time.Minute, IdleConnTimeout: time.Minute,
		MaxIdleConnsPerHost: 16,   // above a broker's concurrent fetches and uploads
		DisableCompression:  true, // ranges count the stored bytes
		ReadBufferSize:      64 << 10, WriteBufferSize: 64 << 10,
	}, nil
}

// Close ends a renewal of keys, and closes the idle connections.
func (s *Store) Close() error {
	s.keys.close()
	client := http.Client{Transport: s.transport}
	client.CloseIdleConnections()
	return nil
}

func (s *Store) String() string {
	return strings.TrimSuffix("s3://"+s.cfg.Bucket+"/"+s.cfg.Prefix, "/")
}

// Endpoint implements [tier.Served].
func (s *Store) Endpoint() string { return s.cfg.Endpoint.Scheme + "://" + s.cfg.Endpoint.Host }

// Get implements [tier.Store]. If the object is archived, the error matches [tier.ErrArchived].
func (s *Store) Get(ctx context.Context, name string, offset, length int64) ([]byte, error) {
	data, header, err := s.get(ctx, name, offset, length)
	if err != nil {
		return nil, fmt.Errorf("get %s from %s: %w", name, s, err)
	}
	if name == tier.OwnerName {
		s.noteOwner(ctx, len(data), header)
	}
	return data, nil
}

// Verify implements [tier.Verifier]. A HEAD would not do, because it succeeds for an archived object.
func (s *Store) Verify(ctx context.Context, o tier.Object) error {
	last, header, err := s.get(ctx, o.Name, o.Size-1, 2) // a longer object has a second byte
	switch {
	case err != nil:
	case len(last) != 1:
		err = fmt.Errorf("its size is not %d bytes: %w", o.Size, tier.ErrDamaged)
	case strings.Contains(header.Get("X-Amz-Restore"), "expiry-date"):
		err = fmt.Errorf("%w, and is restored only for a time", tier.ErrArchived)
	default:
		err = s.checkExpiry(ctx, o, header)
	}
	if err != nil {
		return fmt.Errorf("verify %s in %s: %w", o.Name, s, err)
	}
	return nil
}

func (s *Store) get(ctx context.Context, name string, offset, length int64) (data []byte, header http.Header, err error) {
	if offset < 0 || length <= 0 {
		return nil, nil, fmt.Errorf("the range of %d bytes at %d is invalid", length, offset)
	}
	if err := s.keys.await(ctx); err != nil {
		return nil, nil, err
	}
	err = retry(ctx, maxAttempts, func(ctx context.Context, a *attempt) (err error) {
		data, err = s.download(ctx, name, offset, length)
		header = a.header
		switch codeOf(err) {
		case minio.InvalidRange: // the object ends before the offset
			return nil
		case minio.NoSuchKey:
			return tier.ErrNotFound
		}
		return s.explain(err)
	})
	return data, header, err
}

func (s *Store) download(ctx context.Context, name string, offset, length int64) ([]byte, error) {
	var options minio.GetObjectOptions
	options.Set("Range", fmt.Sprintf("bytes=%d-%d", offset, offset+length-1))
	body, info, header, err := s.core.GetObject(ctx, s.cfg.Bucket, s.prefix+name, options)
	if err != nil {
		return nil, err
	}
	defer func() { _ = body.Close() }() // nothing was written through it
	if offset > 0 && !strings.HasPrefix(header.Get("Content-Range"), fmt.Sprintf("bytes %d-", offset)) {
		return nil, errors.New("the server ignored the requested range")
	}
	if info.Size < 0 { // a proxy may drop the length
		return io.ReadAll(io.LimitReader(body, length))
	}
	// A response that breaks off is an error. Fewer bytes would mean that the object is damaged.
	data := make([]byte, min(length, info.Size))
	_, err = io.ReadFull(body, data)
	return data, err
}

// List implements [tier.Store].
func (s *Store) List(ctx context.Context, prefix string) ([]tier.Object, error) {
	objects, err := s.list(ctx, prefix)
	if err != nil {
		return nil, fmt.Errorf("list %s in %s: %w", prefix, s, s.explain(err))
	}
	// Not every kind of bucket lists in order.
	slices.SortFunc(objects, func(a, b tier.Object) int { return strings.Compare(a.Name, b.Name) })
	return objects, nil
}

func (s *Store) list(ctx context.Context, prefix string) (objects []tier.Object, _ error) {
	if err := s.keys.await(ctx); err != nil {
		return nil, err
	}
	options := minio.ListObjectsOptions{Prefix: s.prefix + prefix, Recursive: true, FetchOwner: new(false)}
	for o := range s.core.ListObjectsIter(ctx, s.cfg.Bucket, options) {
		if o.Err != nil {
			return nil, o.Err
		}
		// Callers delete what is listed. Some servers also list folders, as keys that end with a slash.
		if strings.HasPrefix(o.Key, options.Prefix) && !strings.HasSuffix(o.Key, "/") {
			objects = append(objects, tier.Object{Name: o.Key[len(s.prefix):], Size: o.Size})
		}
	}
	return objects, ctx.Err() // the library ends a cancelled listing without an error
}

// Delete implements [tier.Store].
func (s *Store) Delete(ctx context.Context, name string) error {
	err := s.keys.await(ctx)
	if err == nil {
		err = s.core.RemoveObject(ctx, s.cfg.Bucket, s.prefix+name, minio.RemoveObjectOptions{})
	}
	if err != nil && codeOf(err) != minio.NoSuchKey {
		return fmt.Errorf("delete %s from %s: %w", name, s, s.explain(err))
	}
	return nil
}

func codeOf(err error) string {
	response, _ := errors.AsType[minio.ErrorResponse](err)
	return response.Code
}

// explain adds the setting that a server's refusal concerns. After a refusal of the credentials, it has
// the next request fetch them again.
func (s *Store) explain(err error) error {
	response, ok := errors.AsType[minio.ErrorResponse](err)
	if !ok {
		return err
	}
	// The text comes from the server, and ends up in terminals.
	refusal := fmt.Sprintf("%s responded with status %d, %.60q: %.200q", s.cfg.Endpoint.Host, response.StatusCode, response.Code, response.Message)
	switch {
	case response.Code == "InvalidObjectState": // its status is 403, but the keys are not at fault
		return fmt.Errorf("%w: %s: remove the bucket's rule that archives objects, and restore them", tier.ErrArchived, refusal)
	case response.Code == minio.NoSuchBucket:
		return fmt.Errorf("%s: create the bucket %q, or correct tier.url", refusal, s.cfg.Bucket)
	case response.Region != "" && response.Region != s.cfg.Region:
		return fmt.Errorf("%s: the bucket is in the region %.40q, and tier.region is %q", refusal, response.Region, s.cfg.Region)
	case response.Code == "ExpiredToken", response.Code == "InvalidToken", response.Code == "TokenRefreshRequired",
		response.StatusCode == http.StatusForbidden:
		s.keys.refuse()
		return fmt.Errorf("%s: check %s, and its permissions on the bucket", refusal, s.cfg.Credentials.source())
	}
	return errors.New(refusal)
}

// Checksum implements [tier.Checksummer] with the ETag, which is the MD5 unless KMS has encrypted the object.
func (s *Store) Checksum(ctx context.Context, name string) (sum tier.MD5, _ error) {
	_, header, err := s.get(ctx, name, 0, 1)
	if err != nil {
		return sum, fmt.Errorf("get %s from %s: %w", name, s, err)
	}
	if etag, err := hex.DecodeString(strings.Trim(header.Get("ETag"), `"`)); err == nil && len(etag) == len(sum) {
		sum = tier.MD5(etag)
	}
	return sum, nil
}

// The values of [Config.Addressing].
const (
	PathStyle   = "path"    // HOST/BUCKET/KEY
	VirtualHost = "virtual" // BUCKET.HOST/KEY
)

func (c *Config) lookup() minio.BucketLookupType {
	if c.Addressing == VirtualHost || (c.Addressing == "" && s3utils.IsVirtualHostSupported(*c.Endpoint, c.Bucket)) {
		return minio.BucketLookupDNS
	}
	return minio.BucketLookupPath
}

// pinHost returns a transport that keeps requests on the configured endpoint. The library replaces a host
// of Amazon's by one from its own table, which a VPC may be unable to reach, and has no option against it.
func pinHost(c *Config, keys *keyring, next http.RoundTripper) http.RoundTripper {
	// The host of a directory bucket follows from the zone in its name.
	if !s3utils.IsAmazonEndpoint(*c.Endpoint) || s3utils.IsS3ExpressBucket(c.Bucket) {
		return next
	}
	host := strings.TrimSuffix(c.Endpoint.Host, ":443")
	if host == "s3.amazonaws.com" && c.Region != "us-east-1" { // the global name does not serve every region
		host = "s3." + c.Region + ".amazonaws.com"
	}
	if c.lookup() == minio.BucketLookupDNS {
		host = c.Bucket + "." + host
	}
	return pinnedHost{host: host, region: c.Region, keys: keys, next: next}
}

type pinnedHost struct {
	host, region string
	keys         *keyring
	next         http.RoundTripper
}

func (p pinnedHost) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Host = p.host
	r.URL.Host = p.host
	// The signature covers the host. The keys may have been renewed since the library signed.
	r.Header.Del("X-Amz-Security-Token")
	keys := p.keys.current()
	return p.next.RoundTrip(signer.SignV4(*r, keys.AccessKeyID, keys.SecretAccessKey, keys.SessionToken, p.region))
}
