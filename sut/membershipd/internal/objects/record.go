package objects

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"strings"

	"github.com/nats-io/nats-server/v2/server"
)

// This file decodes an object's record: the metadata message that a client publishes after the object's chunks. The
// record names the chunks by a NUID, which is the last part of their subject, $O.BUCKET.C.NUID.

// maxNUID limits the length of the chunk subjects that the guard remembers. Clients use 22 characters.
const maxNUID = 256

// A record describes an object. Clients call it ObjectInfo.
type record struct {
	NUID    string `json:"nuid"`
	Size    uint64 `json:"size"`
	Chunks  uint64 `json:"chunks"`
	Digest  string `json:"digest"`
	Deleted bool   `json:"deleted"`
	Options struct {
		Link *struct{} `json:"link"`
	} `json:"options"`

	// chunkSubject is where a reader finds the content. It is "" for a link and for an empty or deleted object.
	chunkSubject string
}

// parseRecord decodes a record. If the body is not valid JSON, it returns a record without chunks.
func (b *Bucket) parseRecord(body []byte) (r record) {
	if err := json.Unmarshal(body, &r); err != nil {
		return record{}
	}
	hasContent := !r.Deleted && r.Options.Link == nil && r.Size > 0
	if subject := b.chunkPrefix + r.NUID; hasContent && b.isChunkSubject(subject) {
		r.chunkSubject = subject
	}
	return r
}

func (b *Bucket) isChunkSubject(subject string) bool {
	nuid, ok := strings.CutPrefix(subject, b.chunkPrefix)
	return ok && len(nuid) <= maxNUID && server.IsValidLiteralSubject(nuid)
}

// currentChunkSubject returns the chunk subject of the record that is now stored on a subject, or "".
func (b *Bucket) currentChunkSubject(recordSubject string) (string, error) {
	m, err := b.lastMessage(recordSubject)
	if m == nil {
		return "", err
	}
	return b.parseRecord(m.Body).chunkSubject, nil
}

// matches reports whether the hashed chunks are the record's content. It compares only the size unless the record has
// a SHA-256 digest.
func (r record) matches(d *digest) bool {
	want := r.sha256()
	return r.Size == d.size && (want == nil || bytes.Equal(want, d.hash.Sum(nil)))
}

// sha256 decodes the record's digest, and returns nil for another algorithm or encoding. Clients differ in the case of
// the algorithm's name, and in the alphabet and padding of Base64.
func (r record) sha256() []byte {
	algorithm, encoded, _ := strings.Cut(r.Digest, "=")
	if !strings.EqualFold(algorithm, "SHA-256") {
		return nil
	}
	for _, alphabet := range []*base64.Encoding{base64.RawURLEncoding, base64.RawStdEncoding} {
		if sum, err := alphabet.DecodeString(strings.TrimRight(encoded, "=")); err == nil && len(sum) == sha256.Size {
			return sum
		}
	}
	return nil
}
