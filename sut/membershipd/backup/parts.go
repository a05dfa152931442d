package backup

import (
	"archive/tar"
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
)

const tarBlock = 512

// writer writes a tar archive with parts whose size is known only at their end.
type writer struct {
	f        scratchFile
	manifest manifest
}

func (w *writer) add(name string, content []byte) error {
	return w.addFrom(name, func(out io.Writer) error {
		_, err := out.Write(content)
		return err
	})
}

func (w *writer) addJSON(name string, v any) error {
	text, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		return err
	}
	return w.add(name, append(text, '\n'))
}

// addFrom writes the header twice, because it precedes the content and has its size. Headers of the
// GNU format have the same length for every size.
func (w *writer) addFrom(name string, content func(io.Writer) error) error {
	header := tar.Header{Name: name, Mode: 0o600, ModTime: w.manifest.Created, Format: tar.FormatGNU}
	start, err := w.f.offset()
	if err != nil {
		return err
	}
	if err := tar.NewWriter(w.f).WriteHeader(&header); err != nil {
		return err
	}
	begin, err := w.f.offset()
	if err != nil {
		return err
	}
	sum := sha256.New()
	if err := content(io.MultiWriter(w.f, sum)); err != nil {
		return err
	}
	end, err := w.f.offset()
	if err != nil {
		return err
	}
	w.manifest.SHA256[name] = hex.EncodeToString(sum.Sum(nil))
	header.Size = end - begin
	var final bytes.Buffer
	if err := tar.NewWriter(&final).WriteHeader(&header); err != nil {
		return err
	}
	if _, err := w.f.WriteAt(final.Bytes(), start); err != nil {
		return err
	}
	_, err = w.f.Write(make([]byte, (tarBlock-header.Size%tarBlock)%tarBlock))
	return err
}

// mark returns a function that removes the stream that is added next.
func (w *writer) mark(stream string) (undo func() error, err error) {
	at, err := w.f.offset()
	return func() error {
		delete(w.manifest.SHA256, streamsDir+stream+metaPart)
		delete(w.manifest.SHA256, streamsDir+stream+dataPart)
		return w.f.truncate(at)
	}, err
}

// close ends the archive.
func (w *writer) close() error { return tar.NewWriter(w.f).Close() }

// readParts calls part for each part of an archive, and returns their digests. It does not read
// those whose digest is known.
func readParts(f io.Reader, known map[string]string,
	part func(name string, size int64, r io.Reader) error) (map[string]string, error) {
	found := map[string]string{}
	for t := tar.NewReader(f); ; {
		h, err := t.Next()
		switch {
		case errors.Is(err, io.EOF):
			return found, nil
		case err != nil:
			return nil, err
		case found[h.Name] != "":
			return nil, fmt.Errorf("it has %s twice", h.Name)
		}
		sum := sha256.New()
		r := io.TeeReader(t, sum)
		if err := part(h.Name, h.Size, r); err != nil {
			return nil, fmt.Errorf("%s: %w", h.Name, err)
		}
		if found[h.Name] = known[h.Name]; found[h.Name] != "" {
			continue
		}
		if _, err := io.Copy(io.Discard, r); err != nil { // what the part did not read
			return nil, fmt.Errorf("%s: %w", h.Name, err)
		}
		found[h.Name] = hex.EncodeToString(sum.Sum(nil))
	}
}
