// SPDX-License-Identifier: Apache-2.0

package s3

import (
	"net/http"
	"strings"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/s3utils"
	"github.com/minio/minio-go/v7/pkg/signer"
)

// The values of [Config.Addressing].
const (
	PathStyle   = "path"    // HOST/BUCKET/KEY
	VirtualHost = "virtual" // BUCKET.HOST/KEY
)

func (c *Config) lookup() minio.BucketLookupType {
	if c.Addressing == VirtualHost || c.Addressing == "" && s3utils.IsVirtualHostSupported(*c.Endpoint, c.Bucket) {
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
