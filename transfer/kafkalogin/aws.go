// SPDX-License-Identifier: Apache-2.0

package kafkalogin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"

	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/aws"
	"gopkg.in/ini.v1"
)

// This file reads the process's environment instead of [settings.getenv], because the library's providers do.

// aws takes credentials from where AWS's own tools do: the environment, a profile, or the machine's role.
func (s *settings) aws(j jaas) (sasl.Mechanism, error) {
	profile := os.Getenv("AWS_PROFILE")
	sources := []awsSource{
		{name: "the environment", provider: &credentials.EnvAWS{}},
		awsProfile{name: cmp.Or(profile, "default"), chosen: profile != ""}.source(),
		{name: "the machine's role", provider: &credentials.IAM{}},
	}
	if profile := j.take("awsProfileName"); profile != "" { // no other identity may stand in for it
		sources = []awsSource{awsProfile{name: profile, chosen: true}.source()}
	}
	cache := credentials.New(&awsChain{sources: sources, warn: s.warn})
	return aws.ManagedStreamingIAM(func(context.Context) (aws.Auth, error) {
		v, err := cache.GetWithContext(&credentials.CredContext{Client: &http.Client{Timeout: httpTimeout}})
		return aws.Auth{AccessKey: v.AccessKeyID, SecretKey: v.SecretAccessKey, SessionToken: v.SessionToken}, err
	}), nil
}

// awsSource is a place that may have credentials.
type awsSource struct {
	name     string
	provider credentials.Provider
	// judge, if set, turns the provider's result into the fault that the user must know of, or nil.
	judge func(found bool, err error) error
}

// awsChain takes the credentials of the first source that has any. Unlike the library's chain, it reports why
// it has passed a source, because the next one is another identity. [credentials.Credentials] serializes its calls.
type awsChain struct {
	sources []awsSource
	warn    func(format string, args ...any)
	inUse   credentials.Provider // source of the latest credentials; nil after a failure
	warned  string               // subject of the latest warning, which a renewal does not repeat
}

func (c *awsChain) RetrieveWithCredContext(cc *credentials.CredContext) (credentials.Value, error) {
	c.inUse = nil
	var faults []string
	for _, source := range c.sources {
		v, err := source.provider.RetrieveWithCredContext(cc)
		found := err == nil && v.AccessKeyID != ""
		if source.judge != nil {
			err = source.judge(found, err)
		}
		if err != nil { // it may quote a server
			faults = append(faults, fmt.Sprintf("%s: %#.400q", source.name, err.Error()))
		}
		if found {
			c.inUse = source.provider
			c.report(faults, source.name, v.AccessKeyID)
			return v, nil
		}
	}
	faults = append(faults, "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or choose a profile that has credentials")
	return credentials.Value{}, fmt.Errorf("found no AWS credentials: %s", strings.Join(faults, "; "))
}

func (c *awsChain) report(faults []string, source, keyID string) {
	causes := strings.Join(faults, "; ")
	subject := source + causes // without the key, which each renewal changes
	if causes != "" && subject != c.warned {
		c.warn("warning: AWS_MSK_IAM logs in with the access key %.40q of %s; %s", keyID, source, causes)
	}
	c.warned = subject
}

func (c *awsChain) Retrieve() (credentials.Value, error) { return c.RetrieveWithCredContext(nil) }

func (c *awsChain) IsExpired() bool { return c.inUse == nil || c.inUse.IsExpired() }

// awsProfile is a profile in AWS's shared files.
type awsProfile struct {
	name   string
	chosen bool // the user has named it, so it must have credentials
}

func (p awsProfile) source() awsSource {
	return awsSource{
		name:     fmt.Sprintf("the profile %.100q", p.name),
		provider: &credentials.FileAWSCredentials{Profile: p.name},
		judge:    p.judge,
	}
}

func (p awsProfile) judge(found bool, err error) error {
	exists, hasRole, readErr := p.read()
	switch {
	case readErr != nil: // before the provider's error, which may quote a line with a secret
		return readErr
	case hasRole: // the library ignores it, also if the profile has keys
		return errors.New("role_arn is not supported: set the variables that 'aws configure export-credentials --format env' prints")
	case found:
		return nil
	case exists && err != nil:
		return err
	case !p.chosen: // a machine with a role often has no default profile, or one with only a region
		return nil
	case !exists:
		return errors.New("it does not exist")
	}
	return errors.New("it has no keys, single sign-on or credential_process")
}

// read looks for the profile in the files and sections in which the library does.
func (p awsProfile) read() (exists, hasRole bool, _ error) {
	home, _ := os.UserHomeDir() // without a home, the default files are not found
	config := cmp.Or(os.Getenv("AWS_CONFIG_FILE"), filepath.Join(home, ".aws", "config"))
	keys := cmp.Or(os.Getenv("AWS_SHARED_CREDENTIALS_FILE"), filepath.Join(home, ".aws", "credentials"))
	type place struct{ path, section string }
	places := []place{{config, "profile " + p.name}, {keys, p.name}}
	if p.name == "default" {
		places = append(places, place{config, p.name})
	}
	for _, at := range places {
		file, err := ini.LooseLoad(at.path) // a missing file is empty
		if err != nil {
			return false, false, fmt.Errorf("%s is unreadable or malformed", at.path)
		}
		if section, err := file.GetSection(at.section); err == nil {
			exists = true
			hasRole = hasRole || section.HasKey("role_arn")
		}
	}
	return exists, hasRole, nil
}
