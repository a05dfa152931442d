package objects

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// maxNUID bounds the key of an upload. Clients use 22 characters.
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
}

// parse also returns the subject of the chunks that a reader needs. That is "" for a link, an empty or deleted
// object, and a body that is no record.
func (b *Bucket) parse(body []byte) (r record, chunks string) {
	if err := json.Unmarshal(body, &r); err != nil {
		return record{}, ""
	}
	chunks = b.chunkPrefix + r.NUID
	if r.Deleted || r.Options.Link != nil || r.Size == 0 || !b.isChunk(chunks) {
		return r, ""
	}
	return r, chunks
}

func (b *Bucket) isChunk(subject string) bool {
	nuid, ok := strings.CutPrefix(subject, b.chunkPrefix)
	return ok && len(nuid) <= maxNUID && server.IsValidLiteralSubject(nuid)
}

// describes goes by the size alone unless the record has a digest of SHA-256.
func (r record) describes(c *content) bool {
	want := r.sha256()
	return r.Size == c.size && (want == nil || bytes.Equal(want, c.hash.Sum(nil)))
}

// sha256 returns nil for another kind of digest. Clients differ in case, alphabet and padding.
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

// chunksOf takes the subject of a record. It returns that of the chunks which the object has now, or "".
func (b *Bucket) chunksOf(object string) (string, error) {
	m, err := b.last(object)
	if m == nil {
		return "", err
	}
	_, chunks := b.parse(m.Body)
	return chunks, nil
}

// A use is what the store says about some chunks.
type use int

const (
	unused use = iota // no present record names them
	used
	old // see putOverAfter
)

// useOf searches the records behind the last of the chunks.
func (b *Bucket) useOf(chunks string) (use, error) {
	m, err := b.last(chunks)
	if m != nil && time.Since(time.Unix(0, m.Time)) > putOverAfter {
		return old, nil
	}
	for m != nil {
		if m, err = b.next(b.recordPrefix+">", m.Seq+1, nil); m == nil {
			break
		}
		if _, named := b.parse(m.Body); named != chunks {
			continue
		}
		if now, err := b.chunksOf(m.Subject); err != nil || now == chunks { // not every record rolls its subject up
			return used, err
		}
	}
	return unused, err
}
