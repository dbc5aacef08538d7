// SPDX-License-Identifier: Apache-2.0

package s3

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"
	"gopkg.in/ini.v1"
)

// The library's providers for files and for IAM roles each try several sources, which environment
// variables select. A mistake could then store records under another identity, so they are not used.

const (
	// fileLife is how long the keys from a file are used before it is read again.
	fileLife = time.Minute
	// stsTimeout bounds a renewal, which other requests wait for.
	stsTimeout = 10 * time.Second
)

// Credentials selects exactly one source of keys.
type Credentials struct {
	// AccessKeyID and SecretAccessKey are a fixed key.
	AccessKeyID, SecretAccessKey string
	// File has the format of AWS's shared credentials. Its profile "default" is used.
	File string
	// TokenFile holds a web identity token, which STSEndpoint exchanges for temporary keys of RoleARN.
	TokenFile, RoleARN, STSEndpoint string
}

// Validate returns an error unless exactly one source is given, and is complete.
func (c Credentials) Validate() error {
	sources := 0
	for _, given := range []string{c.AccessKeyID + c.SecretAccessKey, c.File, c.TokenFile + c.RoleARN + c.STSEndpoint} {
		if given != "" {
			sources++
		}
	}
	switch {
	case sources != 1:
		return errors.New("S3 needs exactly one of tier.access_key_id, tier.credentials_file and tier.web_identity_token_file")
	case (c.AccessKeyID == "") != (c.SecretAccessKey == ""):
		return errors.New("tier.access_key_id and tier.secret_access_key need each other")
	case cmp.Or(c.AccessKeyID, c.File) == "" && (c.TokenFile == "" || c.RoleARN == "" || c.STSEndpoint == ""):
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
		return "tier.role_arn " + c.RoleARN
	}
	return fmt.Sprintf("the key with tier.access_key_id %q", c.AccessKeyID)
}

func (c Credentials) open(transport http.RoundTripper) (*credentials.Credentials, error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}
	switch {
	case c.File != "":
		return credentials.New(&fileKeys{path: c.File}), nil
	case c.TokenFile != "":
		return credentials.New(&roleKeys{credentials.STSWebIdentity{
			Client: &http.Client{
				Transport: transport, Timeout: stsTimeout,
				// A redirect would send the token to a host that is not configured.
				CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
			},
			STSEndpoint: c.STSEndpoint, RoleARN: c.RoleARN, GetWebIDTokenExpiry: c.readToken,
		}}), nil
	}
	return credentials.NewStaticV4(c.AccessKeyID, c.SecretAccessKey, ""), nil
}

// readToken reads the file for each renewal, because its issuer replaces it.
func (c Credentials) readToken() (*credentials.WebIdentityToken, error) {
	token, err := os.ReadFile(c.TokenFile)
	return &credentials.WebIdentityToken{Token: strings.TrimSpace(string(token))}, err
}

// roleKeys provides a role's temporary keys, which the library renews before they expire.
type roleKeys struct{ credentials.STSWebIdentity }

func (r *roleKeys) RetrieveWithCredContext(cc *credentials.CredContext) (credentials.Value, error) {
	keys, err := r.STSWebIdentity.RetrieveWithCredContext(cc)
	if err == nil && keys.AccessKeyID == "" {
		err = errors.New("the response has no key")
	}
	if err != nil {
		return keys, fmt.Errorf("assume tier.role_arn %s at %s: %w", r.RoleARN, r.STSEndpoint, err)
	}
	return keys, nil
}

// fileKeys provides the keys in a file that another program may replace.
type fileKeys struct {
	credentials.Expiry
	path string
}

func (f *fileKeys) RetrieveWithCredContext(*credentials.CredContext) (credentials.Value, error) {
	return f.Retrieve()
}

func (f *fileKeys) Retrieve() (credentials.Value, error) {
	text, err := os.ReadFile(f.path)
	if err != nil {
		return credentials.Value{}, fmt.Errorf("read tier.credentials_file: %w", err)
	}
	file, err := ini.LoadSources(ini.LoadOptions{IgnoreInlineComment: true}, text)
	if err != nil { // its text may quote a secret
		return credentials.Value{}, fmt.Errorf("tier.credentials_file %s is not in INI format", f.path)
	}
	profile := file.Section("default")
	keys := credentials.Value{
		AccessKeyID: profile.Key("aws_access_key_id").String(), SecretAccessKey: profile.Key("aws_secret_access_key").String(),
		SessionToken: profile.Key("aws_session_token").String(), SignerType: credentials.SignatureV4,
	}
	if keys.AccessKeyID == "" || keys.SecretAccessKey == "" { // the library would send unsigned requests
		return credentials.Value{}, fmt.Errorf("tier.credentials_file %s needs aws_access_key_id and aws_secret_access_key under [default]", f.path)
	}
	f.SetExpiration(time.Now().Add(fileLife), 0)
	return keys, nil
}
