// SPDX-License-Identifier: Apache-2.0

package config

import (
	"net/url"
	"strings"

	"margay.dev/node"
)

// Tier holds the settings of the store for tiered streams.
type Tier struct {
	URL        string `yaml:"url" unset:"tier/ in a single node's data directory" doc:"Store for tiered streams: s3://BUCKET, s3://BUCKET/PREFIX, or file:///PATH of an existing directory that all brokers share"`
	UploadRate Size   `yaml:"upload_rate" default:"128MiB" doc:"Bytes per second that a broker uploads; 0 means no limit"`
	Cache      Size   `yaml:"cache" default:"256MiB" min:"8MiB" doc:"Memory for the parts of objects that are being read"`

	Endpoint string `yaml:"endpoint" unset:"none" doc:"URL of the S3 server, such as https://s3.eu-west-1.amazonaws.com; required with s3://"`
	Region   string `yaml:"region" unset:"us-east-1" doc:"Region of the bucket"`
	CA       string `yaml:"ca" unset:"the system's" doc:"PEM file with the CAs that verify tier.endpoint and the endpoint of a role"`

	Addressing string `yaml:"addressing" unset:"virtual for Amazon, Google and Alibaba, otherwise path" doc:"Where requests name the bucket: path for HOST/BUCKET, or virtual for BUCKET.HOST"`
	Encryption string `yaml:"encryption" unset:"the bucket's default" doc:"Server-side encryption that each upload asks for: AES256, aws:kms or aws:kms:dsse"`
	KMSKeyID   string `yaml:"kms_key_id" unset:"the server's choice" doc:"KMS key of that encryption"`
	Lifecycle  string `yaml:"lifecycle" unset:"check" doc:"With check, uploads fail if a lifecycle rule of the bucket would delete them. With ignore, you vouch that no rule does"`

	AccessKeyID          string `yaml:"access_key_id" unset:"none" doc:"Id of a fixed key. S3 needs exactly one of this, credentials_file, web_identity_token_file, instance_role_endpoint and container_role_endpoint"`
	SecretAccessKey      string `yaml:"secret_access_key" unset:"none" secret:"true" doc:"Secret of that key"`
	CredentialsFile      string `yaml:"credentials_file" unset:"none" doc:"File in the format of AWS's shared credentials. The keys of its profile default are read again every minute"`
	WebIdentityTokenFile string `yaml:"web_identity_token_file" unset:"none" doc:"File with a token, such as a Kubernetes service account's, that is exchanged for temporary keys"`
	RoleARN              string `yaml:"role_arn" unset:"none" doc:"Role of those keys"`
	STSEndpoint          string `yaml:"sts_endpoint" unset:"none" doc:"URL of the server that issues them, such as https://sts.eu-west-1.amazonaws.com"`

	InstanceRoleEndpoint  string `yaml:"instance_role_endpoint" unset:"none" doc:"Metadata service with the keys of the instance's role: http://169.254.169.254 on EC2"`
	ContainerRoleEndpoint string `yaml:"container_role_endpoint" unset:"none" secret:"true" doc:"URL of a container's keys: http://169.254.170.23/v1/credentials for EKS Pod Identity, or http://169.254.170.2 on ECS. Without a path, it gets that in AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"`
	ContainerTokenFile    string `yaml:"container_token_file" unset:"none" doc:"File with the token that authorizes requests to that URL; Pod Identity needs it"`
}

// Node returns the settings as a node takes them.
func (t *Tier) Node() node.Tier {
	return node.Tier{
		URL: t.URL, UploadRate: int64(t.UploadRate), CacheBytes: int64(t.Cache), Endpoint: t.Endpoint, Region: t.Region, CA: t.CA,
		AccessKeyID: t.AccessKeyID, SecretAccessKey: t.SecretAccessKey, CredentialsFile: t.CredentialsFile,
		WebIdentityTokenFile: t.WebIdentityTokenFile, RoleARN: t.RoleARN, STSEndpoint: t.STSEndpoint,
		InstanceRoleEndpoint: t.InstanceRoleEndpoint, ContainerRoleEndpoint: t.ContainerRoleEndpoint, ContainerTokenFile: t.ContainerTokenFile,
		Addressing: t.Addressing, Encryption: t.Encryption, KMSKeyID: t.KMSKeyID, Lifecycle: t.Lifecycle,
	}
}

// addTaskPath completes a container_role_endpoint that has no path. ECS chooses one for each task, so no
// file can hold it. The variable never selects a source of keys or a host.
func (t *Tier) addTaskPath(path string) {
	u, err := url.Parse(t.ContainerRoleEndpoint)
	if err == nil && u.Host != "" && strings.Trim(u.Path, "/") == "" {
		t.ContainerRoleEndpoint = u.JoinPath(path).String()
	}
}

func (t *Tier) check(fault func(format string, args []any, paths ...string)) {
	settings := t.Node()
	if err := settings.Validate(); err != nil {
		for line := range strings.SplitSeq(err.Error(), "\n") {
			fault("%s", []any{line}) // without the values, because a mistaken URL may hold a password
		}
	}
}
