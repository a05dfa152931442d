package backup

import (
	"archive/tar"
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"

	"filippo.io/age"
)

// This file keeps a partial backup, which has only the named streams, from replacing a backup with other streams.
//
// The streams of a plain backup are read from the archive. An encrypted backup cannot be read without its private key,
// which is kept on another host. An encrypted partial backup therefore has a digest of its streams' names in its age
// header, as an extra stanza that decryption ignores.

// selectionStanza is the type of that stanza.
const selectionStanza = "unibus-streams"

// checkReplaceable returns an error if path is a backup that may have other streams than the given ones.
func checkReplaceable(path string, streams []string) error {
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer f.Close() //nolint:errcheck // only read
	const remedy = "choose another file name, or delete the file first"
	if hasAgeHeader(f) {
		header, err := age.ExtractHeader(f)
		if err == nil && bytes.Contains(header, []byte("-> "+selectionStanza+" "+selectionDigest(streams)+"\n")) {
			return nil
		}
		return fmt.Errorf("%s is an encrypted backup that may have other streams; %s", path, remedy)
	}
	for archive := tar.NewReader(f); ; {
		h, err := archive.Next()
		if _, unreadable := errors.AsType[*fs.PathError](err); unreadable {
			return err
		}
		if err != nil { // the end of the archive, or a file that is no backup
			return nil
		}
		part, isStream := strings.CutPrefix(h.Name, streamsDir)
		if name, _, _ := strings.Cut(part, "/"); isStream && !slices.Contains(streams, name) {
			return fmt.Errorf("%s has the stream %s, which this backup would not have; %s", path, name, remedy)
		}
	}
}

func selectionDigest(streams []string) string {
	sum := sha256.New()
	for _, name := range slices.Sorted(slices.Values(streams)) {
		_, _ = io.WriteString(sum, name+"\n") // a hash never fails
	}
	return fmt.Sprintf("%x", sum.Sum(nil))
}

// withSelectionStanza returns recipients that also write the digest of the streams' names into the age header.
func withSelectionStanza(recipients []age.Recipient, streams []string) []age.Recipient {
	if len(recipients) == 0 {
		return nil
	}
	stanza := &age.Stanza{Type: selectionStanza, Args: []string{selectionDigest(streams)}}
	return append([]age.Recipient{stanzaAdder{recipients[0], stanza}}, recipients[1:]...)
}

// A stanzaAdder adds a stanza to those of a real recipient. A separate recipient would not do, because age requires all
// recipients to have the same labels.
type stanzaAdder struct {
	age.Recipient
	extra *age.Stanza
}

// WrapWithLabels implements [age.RecipientWithLabels], which age prefers to Wrap.
func (a stanzaAdder) WrapWithLabels(fileKey []byte) (stanzas []*age.Stanza, labels []string, err error) {
	if r, ok := a.Recipient.(age.RecipientWithLabels); ok {
		stanzas, labels, err = r.WrapWithLabels(fileKey)
	} else {
		stanzas, err = a.Wrap(fileKey)
	}
	return append(stanzas, a.extra), labels, err
}
