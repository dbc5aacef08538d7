// SPDX-License-Identifier: Apache-2.0

package node

import (
	"margay.dev/node/internal/tiering"
	"margay.dev/storage/tier"
	"margay.dev/storage/vfs"
)

// Tier configures the store of tiered logs. With the zero value, a single node uses [DefaultTierDir], and
// a cluster's broker has no store.
type Tier struct {
	// URL is file:///PATH, s3://BUCKET or s3://BUCKET/PREFIX. All brokers of a cluster need the same.
	URL string
	// UploadRate limits the bytes per second of all uploads. Zero sets no limit.
	UploadRate int64
	// CacheBytes is the memory for the objects that are being read. The default is 256 MiB.
	CacheBytes int64

	// The remaining fields are for S3, which needs Endpoint and exactly one source of credentials.
	Endpoint string // the server's URL: http://HOST[:PORT] or https://HOST[:PORT]
	Region   string // the bucket's region; default us-east-1
	CA       string // file with the certificates that verify the endpoints; default the system's
	// Addressing is "path" or "virtual". By default, only Amazon, Google and Alibaba get virtual hosts.
	Addressing string
	// Encryption is sent with each upload: AES256, aws:kms or aws:kms:dsse. KMSKeyID may name the KMS key.
	Encryption, KMSKeyID string
	// Lifecycle is "check", the default, or "ignore". The check refuses uploads that a rule would delete.
	Lifecycle string

	// AccessKeyID and SecretAccessKey are a fixed key.
	AccessKeyID, SecretAccessKey string
	// CredentialsFile has the format of AWS's shared credentials. Its profile "default" is read every minute.
	CredentialsFile string
	// WebIdentityTokenFile holds a token that STSEndpoint exchanges for temporary keys of RoleARN.
	WebIdentityTokenFile, RoleARN, STSEndpoint string
	// InstanceRoleEndpoint is the metadata service that has the keys of an EC2 instance's role.
	InstanceRoleEndpoint string
	// ContainerRoleEndpoint is the whole URL of the keys from ECS or EKS Pod Identity. The latter also needs
	// ContainerTokenFile.
	ContainerRoleEndpoint, ContainerTokenFile string
}

// DefaultTierDir returns the store of a single node without [Tier.URL], given its data directory.
func DefaultTierDir(dataDir string) string { return tiering.DefaultDir(dataDir) }

// Validate reports all that is wrong with the settings. It does no I/O.
func (t *Tier) Validate() error { return (*tiering.Config)(t).Validate() }

// Open returns the store that URL names, without sending a request. A directory is opened on fsys. If the
// store is an [io.Closer], the caller closes it.
func (t *Tier) Open(fsys vfs.FS) (tier.Store, error) { return (*tiering.Config)(t).Open(fsys) }
