// Package attest signs proofs and gate decisions, and checks the signatures. A signature is an
// in-toto Statement v1 in a DSSE envelope, signed with ed25519, in a Sigstore bundle v0.3. It needs
// no network and no transparency log: anyone with the public key can check it with this package, or
// with `cosign verify-blob-attestation --key KEY --insecure-ignore-tlog`.
//
//	Statement ──marshal──> payload ──PAE──> ed25519 ──> DSSE envelope ──> Sigstore bundle (a JSON file)
//
// A signature tells who vouches for a statement. The statement itself may report a failure, so
// callers must look at its result too: [TestResult.Result], [Summary.Result].
package attest

import (
	"bytes"
	"crypto/ed25519"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"
)

// Types of the documents that this package reads and writes.
const (
	StatementType = "https://in-toto.io/Statement/v1"               // in-toto attestation framework, Statement layer v1
	payloadType   = "application/vnd.in-toto+json"                  // in-toto, DSSE envelope layer
	bundleType    = "application/vnd.dev.sigstore.bundle.v0.3+json" // sigstore/protobuf-specs, Bundle v0.3
	maxBundle     = 4 << 20                                         // bytes; real ones have ten kilobytes
)

// Errors about attestations. Every error of Open wraps ErrFormat or ErrSignature.
var (
	ErrFormat    = errors.New("the attestation cannot be read")
	ErrSignature = errors.New("no trusted key signed the attestation")
	// ErrNotAdmitted: a gate's statement is genuine, but does not admit this binary.
	ErrNotAdmitted = errors.New("the gate's statement does not admit this binary")
)

// clockSlack is how far in the future a statement may have been made, for clocks that differ.
const clockSlack = 5 * time.Minute

// Digest maps algorithms to hex digests. This package writes only sha256.
type Digest map[string]string

// SHA256 makes a Digest from "sha256:<hex>" or bare hex.
func SHA256(s string) Digest { return Digest{"sha256": strings.TrimPrefix(s, "sha256:")} }

// Resource is in-toto's ResourceDescriptor: a name with its digest.
type Resource struct {
	Name   string `json:"name,omitempty"`
	URI    string `json:"uri,omitempty"`
	Digest Digest `json:"digest,omitempty"`
}

// Statement is in-toto's: the predicate says something about the subjects.
type Statement struct {
	Type          string          `json:"_type"`
	Subject       []Resource      `json:"subject"`
	PredicateType string          `json:"predicateType"`
	Predicate     json.RawMessage `json:"predicate"`
}

// About reports whether the statement has a subject with that digest ("sha256:<hex>").
func (s Statement) About(digest string) bool {
	want := SHA256(digest)["sha256"]
	for _, r := range s.Subject {
		if want != "" && r.Digest["sha256"] == want {
			return true
		}
	}
	return false
}

// envelope is DSSE's. encoding/json writes and reads its bytes as base64, as DSSE demands.
type envelope struct {
	Payload     []byte      `json:"payload"`
	PayloadType string      `json:"payloadType"`
	Signatures  []signature `json:"signatures"`
}

type signature struct {
	Sig   []byte `json:"sig"`
	KeyID string `json:"keyid,omitempty"` // a hint that this package ignores
}

// sigstoreBundle is Sigstore's. A bare public key stands for the certificate and the log entry.
type sigstoreBundle struct {
	MediaType string `json:"mediaType"`
	Material  struct {
		PublicKey struct {
			Hint string `json:"hint"`
		} `json:"publicKey"`
	} `json:"verificationMaterial"`
	Envelope envelope `json:"dsseEnvelope"`
}

// pae is DSSE's pre-authentication encoding: the bytes that are signed.
func pae(payload []byte) []byte {
	return append(fmt.Appendf(nil, "DSSEv1 %d %s %d ", len(payloadType), payloadType, len(payload)), payload...)
}

// Sign makes the bundle's file.
func Sign(s Statement, key ed25519.PrivateKey) ([]byte, error) {
	payload, err := json.Marshal(s)
	if err != nil {
		return nil, fmt.Errorf("encode statement: %w", err)
	}
	pub, ok := key.Public().(ed25519.PublicKey)
	if !ok || len(key) != ed25519.PrivateKeySize {
		return nil, errors.New("sign statement: the key is no ed25519 private key")
	}
	id, err := KeyID(pub)
	if err != nil {
		return nil, err
	}
	b := sigstoreBundle{MediaType: bundleType, Envelope: envelope{
		Payload: payload, PayloadType: payloadType, Signatures: []signature{{Sig: ed25519.Sign(key, pae(payload))}},
	}}
	b.Material.PublicKey.Hint = base64.StdEncoding.EncodeToString(id[:])
	out, err := json.MarshalIndent(b, "", "  ")
	if err != nil {
		return nil, fmt.Errorf("encode bundle: %w", err)
	}
	return append(out, '\n'), nil
}

// Open returns the statement that one of the trusted keys signed. It checks the signature before it
// decodes the statement.
func Open(file []byte, trusted ...ed25519.PublicKey) (Statement, error) {
	b, err := decode(file)
	if err != nil {
		return Statement{}, err
	}
	if !signedByAny(b.Envelope, trusted) {
		return Statement{}, fmt.Errorf("%w (%d keys are trusted)", ErrSignature, len(trusted))
	}
	var s Statement
	d := json.NewDecoder(bytes.NewReader(b.Envelope.Payload))
	if err := d.Decode(&s); err != nil {
		return Statement{}, fmt.Errorf("%w: decode its statement: %w", ErrFormat, err)
	}
	switch {
	case d.More():
		return Statement{}, fmt.Errorf("%w: something follows its statement", ErrFormat)
	case s.Type != StatementType:
		return Statement{}, fmt.Errorf("%w: it holds a %q, not a %q", ErrFormat, s.Type, StatementType)
	case len(s.Subject) == 0:
		return Statement{}, fmt.Errorf("%w: it has no subject", ErrFormat)
	}
	return s, nil
}

func decode(file []byte) (sigstoreBundle, error) {
	if len(file) > maxBundle {
		return sigstoreBundle{}, fmt.Errorf("%w: it is larger than %d bytes", ErrFormat, maxBundle)
	}
	var b sigstoreBundle
	if err := json.Unmarshal(file, &b); err != nil {
		return sigstoreBundle{}, fmt.Errorf("%w: %w", ErrFormat, err)
	}
	switch {
	case b.MediaType != bundleType:
		return sigstoreBundle{}, fmt.Errorf("%w: its media type is %q, this program reads %q", ErrFormat, b.MediaType,
			bundleType)
	case b.Envelope.PayloadType != payloadType:
		return sigstoreBundle{}, fmt.Errorf("%w: its payload is %q, this program reads %q", ErrFormat, b.Envelope.PayloadType,
			payloadType)
	}
	return b, nil
}

func signedByAny(e envelope, trusted []ed25519.PublicKey) bool {
	msg := pae(e.Payload)
	for _, s := range e.Signatures {
		for _, k := range trusted {
			if len(k) == ed25519.PublicKeySize && ed25519.Verify(k, msg, s.Sig) {
				return true
			}
		}
	}
	return false
}
