package backup

import (
	"archive/tar"
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
)

const tarBlock = 512

// writer writes a tar archive with parts whose size is known only at their end.
type writer struct {
	f        *os.File
	manifest manifest
}

func (w *writer) add(name string, content []byte) error {
	_, err := w.addFrom(name, func(out io.Writer) error {
		_, err := out.Write(content)
		return err
	})
	return err
}

func (w *writer) addJSON(name string, v any) error {
	text, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		return err
	}
	return w.add(name, append(text, '\n'))
}

// addFrom writes the header twice, because it precedes the content and has its size. Headers of the
// GNU format have the same length for every size. It returns a reader of the content.
func (w *writer) addFrom(name string, content func(io.Writer) error) (io.Reader, error) {
	header := tar.Header{Name: name, Mode: 0o600, ModTime: w.manifest.Created, Format: tar.FormatGNU}
	start, err := w.f.Seek(0, io.SeekCurrent)
	if err != nil {
		return nil, err
	}
	if err := tar.NewWriter(w.f).WriteHeader(&header); err != nil {
		return nil, err
	}
	begin, err := w.f.Seek(0, io.SeekCurrent)
	if err != nil {
		return nil, err
	}
	sum := sha256.New()
	buffer := bufio.NewWriterSize(io.MultiWriter(w.f, sum), chunkSize)
	if err := errors.Join(content(buffer), buffer.Flush()); err != nil {
		return nil, err
	}
	end, err := w.f.Seek(0, io.SeekCurrent)
	if err != nil {
		return nil, err
	}
	w.manifest.SHA256[name] = hex.EncodeToString(sum.Sum(nil))
	header.Size = end - begin
	var final bytes.Buffer
	if err := tar.NewWriter(&final).WriteHeader(&header); err != nil {
		return nil, err
	}
	if _, err := w.f.WriteAt(final.Bytes(), start); err != nil {
		return nil, err
	}
	_, err = w.f.Write(make([]byte, (tarBlock-header.Size%tarBlock)%tarBlock))
	return io.NewSectionReader(w.f, begin, header.Size), err
}

// mark returns a function that removes all parts that are added from now on.
func (w *writer) mark() (again func() error, err error) {
	at, err := w.f.Seek(0, io.SeekCurrent)
	parts := maps.Clone(w.manifest.SHA256)
	return func() error {
		w.manifest.SHA256 = maps.Clone(parts)
		_, err := w.f.Seek(at, io.SeekStart)
		return errors.Join(err, w.f.Truncate(at))
	}, err
}

// close ends the archive.
func (w *writer) close() error { return tar.NewWriter(w.f).Close() }

// readParts calls part for each part of an archive, and returns their digests.
func readParts(f io.Reader, part func(name string, size int64, r io.Reader) error) (map[string]string, error) {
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
		if _, err := io.Copy(io.Discard, r); err != nil { // what the part did not read
			return nil, fmt.Errorf("%s: %w", h.Name, err)
		}
		found[h.Name] = hex.EncodeToString(sum.Sum(nil))
	}
}
