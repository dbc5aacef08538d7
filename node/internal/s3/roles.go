// SPDX-License-Identifier: Apache-2.0

package s3

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"
)

// This file fetches the temporary keys of a role. No endpoint has a default.

func (c Credentials) webIdentityKeys(ctx context.Context, client *http.Client) (credentials.Value, error) {
	sts := credentials.STSWebIdentity{
		Client: client, STSEndpoint: c.STSEndpoint, RoleARN: c.RoleARN,
		GetWebIDTokenExpiry: func() (*credentials.WebIdentityToken, error) {
			token, err := readToken(c.TokenFile)
			return &credentials.WebIdentityToken{Token: token}, err
		},
	}
	return sts.RetrieveWithCredContext(&credentials.CredContext{Context: ctx})
}

// readToken runs for each renewal, because the token's issuer replaces the file.
func readToken(file string) (string, error) {
	token, err := os.ReadFile(file)
	return strings.TrimSpace(string(token)), err
}

// instanceKeys uses version 2 of EC2's instance metadata service.
func (c Credentials) instanceKeys(ctx context.Context, client *http.Client) (credentials.Value, error) {
	base := strings.TrimRight(c.InstanceEndpoint, "/") + "/latest/"
	token, err := fetchText(ctx, client, http.MethodPut, base+"api/token", http.Header{"X-Aws-Ec2-Metadata-Token-Ttl-Seconds": {"60"}})
	if err != nil {
		return credentials.Value{}, fmt.Errorf("%w; a container needs a metadata hop limit of 2", err)
	}
	header := http.Header{"X-Aws-Ec2-Metadata-Token": {token}}
	roles := base + "meta-data/iam/security-credentials/"
	role, err := fetchText(ctx, client, http.MethodGet, roles, header)
	if err != nil {
		return credentials.Value{}, fmt.Errorf("%w; check that the instance has a role", err)
	}
	return fetchKeys(ctx, client, roles+url.PathEscape(role), header)
}

// containerKeys uses the agent of ECS or of EKS Pod Identity.
func (c Credentials) containerKeys(ctx context.Context, client *http.Client) (credentials.Value, error) {
	header := http.Header{}
	if c.ContainerTokenFile != "" {
		token, err := readToken(c.ContainerTokenFile)
		if err != nil {
			return credentials.Value{}, err
		}
		header.Set("Authorization", token)
	}
	return fetchKeys(ctx, client, c.ContainerEndpoint, header)
}

func fetchKeys(ctx context.Context, client *http.Client, address string, header http.Header) (credentials.Value, error) {
	text, err := fetchText(ctx, client, http.MethodGet, address, header)
	if err != nil {
		return credentials.Value{}, err
	}
	var keys struct {
		AccessKeyID, SecretAccessKey, Token string
		Expiration                          time.Time
	}
	if json.Unmarshal([]byte(text), &keys) != nil { // the error may quote a secret
		return credentials.Value{}, errors.New("the response is not a JSON document with keys")
	}
	return credentials.Value{
		AccessKeyID: keys.AccessKeyID, SecretAccessKey: keys.SecretAccessKey, SessionToken: keys.Token, Expiration: keys.Expiration,
	}, nil
}

// fetchText returns a response's body. Its errors omit the path, which on ECS gives access to the keys.
func fetchText(ctx context.Context, client *http.Client, method, address string, header http.Header) (string, error) {
	request, err := http.NewRequestWithContext(ctx, method, address, nil)
	if err != nil {
		return "", errors.New("the URL is invalid")
	}
	request.Header = header
	response, err := client.Do(request)
	if err != nil {
		return "", errors.Unwrap(err) // it is always a [url.Error]
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return "", fmt.Errorf("%s responded with status %d", request.URL.Host, response.StatusCode)
	}
	text, err := io.ReadAll(response.Body) // [retrier] has bounded it
	return strings.TrimSpace(string(text)), err
}
