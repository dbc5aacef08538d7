// SPDX-License-Identifier: Apache-2.0

package s3

import (
	"context"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/encrypt"

	"margay.dev/storage/tier"
)

// Put implements [tier.Store]. The server compares the body with sum. If body is no [io.Seeker], Put makes
// one attempt. If a lifecycle rule will delete the object, the error matches [tier.ErrExpiring].
func (s *Store) Put(ctx context.Context, name string, body io.Reader, size int64, sum tier.MD5) error {
	if err := s.put(ctx, tier.Object{Name: name, Size: size}, body, sum); err != nil {
		return fmt.Errorf("put %s in %s: %w", name, s, err)
	}
	return nil
}

func (s *Store) put(ctx context.Context, o tier.Object, body io.Reader, sum tier.MD5) error {
	if err := s.keys.await(ctx); err != nil {
		return err
	}
	// Before the upload too, because SeaweedFS fixes an object's expiry when it stores it.
	if err := s.checkExpiry(ctx, o, nil); err != nil {
		return err
	}
	header, err := s.upload(ctx, s.prefix+o.Name, body, o.Size, sum)
	if err != nil {
		return err
	}
	return s.checkExpiry(ctx, o, header)
}

// upload returns the header of the successful response.
func (s *Store) upload(ctx context.Context, key string, body io.Reader, size int64, sum tier.MD5) (header http.Header, err error) {
	attempts := 1
	seeker, repeatable := body.(io.Seeker)
	if repeatable {
		attempts = maxAttempts
	}
	rest := &io.LimitedReader{R: body, N: size}
	err = retry(ctx, attempts, func(ctx context.Context, a *attempt) error {
		if read := size - rest.N; read > 0 {
			if _, err := seeker.Seek(-read, io.SeekCurrent); err != nil {
				return err
			}
			rest.N = size
		}
		lent := &lentReader{r: rest}
		defer lent.withdraw()
		info, err := s.core.PutObject(ctx, s.cfg.Bucket, key, lent, size, base64.StdEncoding.EncodeToString(sum[:]), "", s.putOptions())
		if err != nil {
			return s.explain(err)
		}
		header = a.header
		return s.confirm(ctx, a, info, sum)
	})
	return header, err
}

func (s *Store) putOptions() minio.PutObjectOptions {
	// The signature covers Content-MD5, so a second hash of the body would only cost time.
	options := minio.PutObjectOptions{DisableContentSha256: true, ContentType: "application/octet-stream"}
	if s.cfg.Encryption.Algorithm != "" {
		options.ServerSideEncryption = s.cfg.Encryption
	}
	return options
}

// confirm returns nil if a successful response to a PUT shows that the object is stored. The status alone
// may be a proxy's.
func (s *Store) confirm(ctx context.Context, a *attempt, put minio.UploadInfo, sum tier.MD5) error {
	switch {
	case put.ETag == "":
	case strings.EqualFold(put.ETag, hex.EncodeToString(sum[:])):
		return nil
	case strings.HasPrefix(a.header.Get(encrypt.SseGenericHeader), "aws:kms"): // such an ETag is no MD5
		return nil
	default: // nor is that of some other servers, so ask for the object's
		stored, err := s.core.StatObject(ctx, s.cfg.Bucket, put.Key, minio.StatObjectOptions{})
		if err != nil && codeOf(err) != minio.NoSuchKey {
			return s.explain(err)
		}
		if stored.ETag == put.ETag && stored.Size == put.Size {
			return nil
		}
	}
	a.transient = true
	return fmt.Errorf("%s reported success without the object's ETag: check any proxy in front of it", s.cfg.Endpoint.Host)
}

// Encryption asks the server to encrypt objects. With the zero value, the bucket's default applies.
type Encryption struct {
	Algorithm string // AES256, aws:kms or aws:kms:dsse
	KMSKeyID  string // the KMS key; optional
}

// Type implements [encrypt.ServerSide].
func (e Encryption) Type() encrypt.Type {
	if strings.HasPrefix(e.Algorithm, "aws:kms") {
		return encrypt.KMS
	}
	return encrypt.S3
}

// Marshal implements [encrypt.ServerSide].
func (e Encryption) Marshal(h http.Header) {
	h.Set(encrypt.SseGenericHeader, e.Algorithm)
	if e.KMSKeyID != "" {
		h.Set(encrypt.SseKmsKeyID, e.KMSKeyID)
	}
}

// lentReader keeps the HTTP transport from reading a body after its request has returned.
type lentReader struct {
	mu sync.Mutex // held during a read, which withdraw must wait for
	r  io.Reader
}

func (l *lentReader) Read(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.r == nil {
		return 0, io.ErrClosedPipe
	}
	return l.r.Read(p)
}

func (l *lentReader) withdraw() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.r = nil
}
