// SPDX-License-Identifier: Apache-2.0

package s3

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"regexp"
	"strings"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"
	"gopkg.in/ini.v1"
)

// The library's providers for files and for IAM roles each try several sources, which environment
// variables select. A mistake could then store records under another identity, so they are not used.

// defaultLife is how long keys without an expiry are used before their source is read again.
const defaultLife = time.Minute

// Credentials selects exactly one source of keys.
type Credentials struct {
	// AccessKeyID and SecretAccessKey are a fixed key.
	AccessKeyID, SecretAccessKey string
	// File has the format of AWS's shared credentials. Its profile "default" is used.
	File string
	// TokenFile holds a web identity token, which STSEndpoint exchanges for temporary keys of RoleARN.
	TokenFile, RoleARN, STSEndpoint string
	// InstanceEndpoint is the metadata service that has the keys of an EC2 instance's role.
	InstanceEndpoint string
	// ContainerEndpoint is the URL of a container's keys. ContainerTokenFile, if set, authorizes the request.
	ContainerEndpoint, ContainerTokenFile string
}

// Validate returns an error unless exactly one source is given, and is complete.
func (c Credentials) Validate() error {
	sources := 0
	webIdentity := c.TokenFile + c.RoleARN + c.STSEndpoint
	for _, given := range []string{
		c.AccessKeyID + c.SecretAccessKey, c.File, webIdentity, c.InstanceEndpoint, c.ContainerEndpoint + c.ContainerTokenFile,
	} {
		if given != "" {
			sources++
		}
	}
	switch {
	case sources != 1:
		return errors.New("S3 needs exactly one of tier.access_key_id, tier.credentials_file, tier.web_identity_token_file, " +
			"tier.instance_role_endpoint and tier.container_role_endpoint")
	case (c.AccessKeyID == "") != (c.SecretAccessKey == ""):
		return errors.New("tier.access_key_id and tier.secret_access_key need each other")
	case c.ContainerTokenFile != "" && c.ContainerEndpoint == "":
		return errors.New("tier.container_token_file needs tier.container_role_endpoint")
	case webIdentity != "" && (c.TokenFile == "" || c.RoleARN == "" || c.STSEndpoint == ""):
		return errors.New("tier.web_identity_token_file, tier.role_arn and tier.sts_endpoint need each other")
	}
	return nil
}

// source names the credentials in an error, without any secret.
func (c Credentials) source() string {
	switch {
	case c.File != "":
		return "the key in tier.credentials_file"
	case c.TokenFile != "":
		return "tier.role_arn " + c.RoleARN + " at " + c.STSEndpoint
	case c.InstanceEndpoint != "":
		return "the role at tier.instance_role_endpoint"
	case c.ContainerEndpoint != "":
		return "the role at tier.container_role_endpoint"
	}
	return fmt.Sprintf("the key with tier.access_key_id %q", c.AccessKeyID)
}

func (c Credentials) open(transport http.RoundTripper) (*keyring, error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}
	client := &http.Client{
		Transport: transport,
		// A redirect would send a token to a host that is not configured.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	return &keyring{fetch: func(ctx context.Context) (credentials.Value, error) { return c.fetch(ctx, client) }}, nil
}

// fetch returns complete keys, with an expiry.
func (c Credentials) fetch(ctx context.Context, client *http.Client) (keys credentials.Value, err error) {
	switch {
	case c.File != "":
		keys, err = fileKeys(c.File)
	case c.TokenFile != "":
		keys, err = c.webIdentityKeys(ctx, client)
	case c.InstanceEndpoint != "":
		keys, err = c.instanceKeys(ctx, client)
	case c.ContainerEndpoint != "":
		keys, err = c.containerKeys(ctx, client)
	default:
		keys = credentials.Value{AccessKeyID: c.AccessKeyID, SecretAccessKey: c.SecretAccessKey}
	}
	if err == nil && (keys.AccessKeyID == "" || keys.SecretAccessKey == "") { // the library would not sign
		err = errors.New("the response has no key")
	}
	if err != nil {
		return credentials.Value{}, fmt.Errorf("use %s: %w", c.source(), err)
	}
	keys.SignerType = credentials.SignatureV4
	if keys.Expiration.IsZero() {
		keys.Expiration = time.Now().Add(defaultLife)
	}
	return keys, nil
}

// inlineComment matches a comment after a value. Without white space before it, a # or ; belongs to the
// value, as it may in a secret that an operator chose.
var inlineComment = regexp.MustCompile(`(?m)^([^=:\n]+[=:][ \t]*\S.*?)[ \t]+[#;].*$`)

// fileKeys reads the profile "default". As for AWS's tools, the case of a key's name does not matter.
func fileKeys(path string) (credentials.Value, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return credentials.Value{}, err
	}
	text := strings.ReplaceAll(string(data), "\r", "\n")
	text = inlineComment.ReplaceAllString(text, "$1")
	file, err := ini.LoadSources(ini.LoadOptions{IgnoreInlineComment: true, InsensitiveKeys: true}, []byte(text))
	if err != nil { // its text may quote a secret
		return credentials.Value{}, fmt.Errorf("%s is not an INI file in UTF-8", path)
	}
	value := func(name string) string { return file.Section("default").Key(name).String() }
	keys := credentials.Value{
		AccessKeyID:     value("aws_access_key_id"),
		SecretAccessKey: value("aws_secret_access_key"),
		SessionToken:    cmp.Or(value("aws_session_token"), value("aws_security_token")),
	}
	if keys.AccessKeyID == "" || keys.SecretAccessKey == "" {
		return credentials.Value{}, fmt.Errorf("%s needs aws_access_key_id and aws_secret_access_key under [default]", path)
	}
	return keys, nil
}
