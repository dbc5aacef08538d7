// SPDX-License-Identifier: Apache-2.0

package sasl

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/subtle"
	"encoding/base64"
	"errors"
	"strings"

	"github.com/xdg-go/scram"

	"margay.dev/internal/brokerapi"
	"margay.dev/wire/control"
)

var errSCRAMUser = errors.New("the SCRAM user name must be TENANT/NAMESPACE/NAME, with the name of the API key, such as default/default/shop")

// SCRAM is an exchange of RFC 5802 that awaits the client's proof.
type SCRAM struct {
	Scope     Scope
	User      brokerapi.LoginName
	Challenge string // the server's first message

	mechanism string
	first     string // the client's first message
	nonce     string // the server's part of the nonce
	factors   scram.KeyFactors
}

// StartSCRAM serves the client's first message. known returns a user's verifiers, or nil. An unknown user gets
// the challenge that it would get if it existed.
func StartSCRAM(mechanism, first string, known func(brokerapi.LoginName) *brokerapi.SCRAM) (*SCRAM, error) {
	s := &SCRAM{mechanism: mechanism, first: first, nonce: rand.Text()}
	conversation, challenge, err := s.begin(func(user string) (scram.StoredCredentials, error) {
		tenant, rest, _ := strings.Cut(user, "/")
		namespace, key, ok := splitPair(rest)
		if !ok || !control.ValidName(tenant) {
			return scram.StoredCredentials{}, errSCRAMUser
		}
		s.Scope, s.User = Scope{tenant, namespace}, brokerapi.SCRAMUser(tenant, key)
		v := brokerapi.NewSCRAM(s.User)
		if stored := known(s.User); stored != nil { // its salt differs only if a restore has renamed the key
			v = stored
		}
		s.factors = scram.KeyFactors{Salt: string(v.Salt), Iters: v.Iterations}
		return scram.StoredCredentials{KeyFactors: s.factors}, nil
	})
	switch {
	case errors.Is(err, errSCRAMUser):
		return nil, errSCRAMUser
	case err != nil:
		return nil, errors.New("the first SCRAM message is malformed, or asks for channel binding")
	case conversation.AuthzID() != "" && conversation.AuthzID() != conversation.Username():
		return nil, errors.New("a SCRAM user cannot act as another")
	}
	s.Challenge = challenge
	return s, nil
}

func (s *SCRAM) hash() scram.HashGeneratorFcn {
	if s.mechanism == SCRAM512 {
		return scram.SHA512
	}
	return scram.SHA256
}

// begin runs the first step. It always uses the same nonce, so that [SCRAM.Verify] can repeat it.
func (s *SCRAM) begin(lookup scram.CredentialLookup) (*scram.ServerConversation, string, error) {
	server, err := s.hash().NewServer(lookup)
	if err != nil {
		return nil, "", err
	}
	conversation := server.WithNonceGenerator(func() string { return s.nonce }).NewConversation()
	challenge, err := conversation.Step(s.first)
	return conversation, challenge, err
}

// Verify checks the client's final message, and returns the server's. It may be called again with more recent
// verifiers. If they are nil, it does the same work and fails.
func (s *SCRAM) Verify(final string, verifiers *brokerapi.SCRAM) (signature string, valid bool) {
	var keys brokerapi.SCRAMKeys // no hash equals an empty key
	switch {
	case verifiers == nil:
	case s.mechanism == SCRAM512:
		keys = verifiers.SHA512
	default:
		keys = verifiers.SHA256
	}
	conversation, _, err := s.begin(func(string) (scram.StoredCredentials, error) {
		return scram.StoredCredentials{KeyFactors: s.factors, StoredKey: keys.Stored, ServerKey: keys.Server}, nil
	})
	if err != nil {
		return "", false
	}
	signature, err = conversation.Step(final)
	if err != nil {
		return s.verifyRepeatedNonce(final, keys)
	}
	return signature, conversation.Valid()
}

// verifyRepeatedNonce accepts the final message of librdkafka before 2.6.1, which repeats the client's nonce
// before the combined one. The library refuses that, and the proof covers the message, so it cannot be repaired.
// The message still has the server's nonce, so it cannot be replayed.
func (s *SCRAM) verifyRepeatedNonce(final string, keys brokerapi.SCRAMKeys) (signature string, valid bool) {
	combined, _, _ := strings.Cut(strings.TrimPrefix(s.Challenge, "r="), ",")
	withoutProof := "c=biws,r=" + strings.TrimSuffix(combined, s.nonce) + combined
	firstBare, usualHeader := strings.CutPrefix(s.first, "n,,") // which is "biws" in base64
	encoded, repeats := strings.CutPrefix(final, withoutProof+",p=")
	proof, err := base64.StdEncoding.DecodeString(encoded)
	digest := s.hash()()
	if !usualHeader || !repeats || err != nil || len(proof) != digest.Size() {
		return "", false
	}
	sign := func(key []byte) []byte {
		mac := hmac.New(s.hash(), key)
		mac.Write([]byte(firstBare + "," + s.Challenge + "," + withoutProof))
		return mac.Sum(nil)
	}
	clientKey := make([]byte, len(proof))
	subtle.XORBytes(clientKey, proof, sign(keys.Stored))
	digest.Write(clientKey)
	if !hmac.Equal(digest.Sum(nil), keys.Stored) {
		return "", false
	}
	return "v=" + base64.StdEncoding.EncodeToString(sign(keys.Server)), true
}
