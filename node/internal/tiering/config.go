// SPDX-License-Identifier: Apache-2.0

package tiering

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/url"
	"path"
	"path/filepath"
	"strings"

	"github.com/minio/minio-go/v7/pkg/s3utils"

	"margay.dev/node/internal/s3"
	"margay.dev/storage/tier"
	"margay.dev/storage/vfs"
)

// defaultRegion is also the one that servers without regions expect.
const defaultRegion = "us-east-1"

// Config has the fields of [margay.dev/node.Tier], which documents them.
type Config struct {
	URL        string
	UploadRate int64
	CacheBytes int64

	Endpoint             string
	Region               string
	CA                   string
	Addressing           string
	Encryption, KMSKeyID string
	Lifecycle            string

	AccessKeyID, SecretAccessKey               string
	CredentialsFile                            string
	WebIdentityTokenFile, RoleARN, STSEndpoint string
	InstanceRoleEndpoint                       string
	ContainerRoleEndpoint, ContainerTokenFile  string
}

// DefaultDir returns the store of a single node without [Config.URL], given its data directory.
func DefaultDir(dataDir string) string { return filepath.Join(dataDir, "tier") }

func (t *Config) credentials() s3.Credentials {
	return s3.Credentials{
		AccessKeyID:        t.AccessKeyID,
		SecretAccessKey:    t.SecretAccessKey,
		File:               t.CredentialsFile,
		TokenFile:          t.WebIdentityTokenFile,
		RoleARN:            t.RoleARN,
		STSEndpoint:        t.STSEndpoint,
		InstanceEndpoint:   t.InstanceRoleEndpoint,
		ContainerEndpoint:  t.ContainerRoleEndpoint,
		ContainerTokenFile: t.ContainerTokenFile,
	}
}

// Validate reports all that is wrong with the settings. It does no I/O.
func (t *Config) Validate() error {
	_, _, err := t.parse()
	return err
}

// Open returns the store that URL names, without sending a request. A directory is opened on fsys. If the
// store is an [io.Closer], the caller closes it.
func (t *Config) Open(fsys vfs.FS) (tier.Store, error) {
	dir, bucket, err := t.parse()
	switch {
	case err != nil:
		return nil, err
	case dir != "":
		return tier.Interruptible(tier.NewDir(fsys, dir)), nil
	case bucket == nil:
		return nil, errors.New("tier.url is not set")
	}
	store, err := s3.Open(*bucket)
	if err != nil {
		return nil, err
	}
	return store, nil
}

// parse returns a directory, a bucket, or neither if URL is empty. Its errors quote no URL, which a user
// may have given with a password.
func (t *Config) parse() (dir string, bucket *s3.Config, _ error) {
	u, err := url.Parse(t.URL)
	switch {
	case t.URL == "":
	case err != nil || !isPlain(u) || (u.Scheme != "file" && u.Scheme != "s3"):
		return "", nil, errors.New("tier.url must be file:///PATH, s3://BUCKET or s3://BUCKET/PREFIX")
	case u.Scheme == "s3":
		bucket, err = t.parseS3(u)
		return "", bucket, err
	case u.Host != "" || !path.IsAbs(u.Path) || path.Clean(u.Path) == "/":
		return "", nil, errors.New("tier.url needs a directory's absolute path, as in file:///mnt/tier")
	default:
		dir = path.Clean(u.Path)
	}
	if t.Endpoint+t.Region+t.CA+t.Addressing+t.Encryption+t.KMSKeyID+t.Lifecycle != "" || t.credentials() != (s3.Credentials{}) {
		return "", nil, errors.New("tier.endpoint, tier.region, tier.ca, tier.addressing, tier.lifecycle, encryption and credentials " +
			"apply only if tier.url begins with s3://")
	}
	return dir, nil, nil
}

func (t *Config) parseS3(u *url.URL) (*s3.Config, error) {
	cfg := &s3.Config{
		Bucket:      u.Host,
		Prefix:      strings.Trim(u.Path, "/"),
		Region:      cmp.Or(t.Region, defaultRegion),
		CA:          t.CA,
		Credentials: t.credentials(),
		Addressing:  t.Addressing,
		Lifecycle:   t.Lifecycle,
		Encryption:  s3.Encryption{Algorithm: t.Encryption, KMSKeyID: t.KMSKeyID},
	}
	faults := []error{cfg.Credentials.Validate()}
	if s3utils.CheckValidBucketName(cfg.Bucket) != nil || strings.Contains(cfg.Bucket, ":") {
		faults = append(faults, fmt.Errorf("tier.url: %.100q is not a bucket's name; the server belongs in tier.endpoint", cfg.Bucket))
	}
	if cfg.Prefix == "." || (cfg.Prefix != "" && !fs.ValidPath(cfg.Prefix)) {
		faults = append(faults, fmt.Errorf("tier.url: the prefix %.100q has an empty or relative part", cfg.Prefix))
	}
	if t.Lifecycle != "" && t.Lifecycle != s3.CheckLifecycle && t.Lifecycle != s3.IgnoreLifecycle {
		faults = append(faults, errors.New("tier.lifecycle must be check or ignore"))
	}
	var err error
	cfg.Endpoint, err = parseEndpoint("tier.endpoint", t.Endpoint, "https://s3.eu-west-1.amazonaws.com")
	faults = append(faults, err, t.checkAddressing(cfg.Endpoint), t.checkEncryption(), t.checkRoleEndpoint())
	return cfg, errors.Join(faults...)
}

// checkAddressing takes a nil endpoint if that is invalid.
func (t *Config) checkAddressing(endpoint *url.URL) error {
	switch {
	case t.Addressing == "" || t.Addressing == s3.PathStyle:
	case t.Addressing != s3.VirtualHost:
		return errors.New("tier.addressing must be path or virtual")
	case endpoint != nil && net.ParseIP(endpoint.Hostname()) != nil:
		return errors.New("tier.addressing virtual needs a host name in tier.endpoint, not an IP address")
	}
	return nil
}

func (t *Config) checkEncryption() error {
	switch {
	case t.Encryption == "aws:kms" || t.Encryption == "aws:kms:dsse":
	case t.Encryption != "" && t.Encryption != "AES256":
		return errors.New("tier.encryption must be AES256, aws:kms or aws:kms:dsse")
	case t.KMSKeyID != "":
		return errors.New("tier.kms_key_id needs tier.encryption aws:kms or aws:kms:dsse")
	}
	return nil
}

func (t *Config) checkRoleEndpoint() (err error) {
	switch {
	case t.STSEndpoint != "":
		_, err = parseEndpoint("tier.sts_endpoint", t.STSEndpoint, "https://sts.eu-west-1.amazonaws.com")
	case t.InstanceRoleEndpoint != "":
		_, err = parseEndpoint("tier.instance_role_endpoint", t.InstanceRoleEndpoint, "http://169.254.169.254")
	case t.ContainerRoleEndpoint != "":
		u, invalid := url.Parse(t.ContainerRoleEndpoint)
		if invalid != nil || !isHTTP(u) || strings.Trim(u.Path, "/") == "" {
			err = errors.New("tier.container_role_endpoint must be a URL with a path, such as http://169.254.170.23/v1/credentials; " +
				"on ECS, the path comes from AWS_CONTAINER_CREDENTIALS_RELATIVE_URI")
		}
	}
	return err
}

func parseEndpoint(key, text, example string) (*url.URL, error) {
	u, err := url.Parse(text)
	if err != nil || !isHTTP(u) || strings.Trim(u.Path, "/") != "" {
		return nil, fmt.Errorf("%s must be http://HOST[:PORT] or https://HOST[:PORT], such as %s", key, example)
	}
	return u, nil
}

func isHTTP(u *url.URL) bool {
	return isPlain(u) && (u.Scheme == "http" || u.Scheme == "https") && u.Hostname() != ""
}

// isPlain reports whether a URL has only a scheme, a host and a path.
func isPlain(u *url.URL) bool {
	return u.User == nil && u.Opaque == "" && u.RawQuery == "" && u.Fragment == ""
}
