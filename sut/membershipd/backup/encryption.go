package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"filippo.io/age"
)

// ageHeader is how an encrypted file begins.
const ageHeader = "age-encryption.org/"

// encrypt writes the backup to path, so that only the recipients can read it.
func (b *File) encrypt(ctx context.Context, path string, recipients []age.Recipient) error {
	tmp, err := createTemp(path)
	if err != nil {
		return err
	}
	defer os.Remove(tmp.Name()) //nolint:errcheck // gone after the rename
	w, err := age.Encrypt(tmp, recipients...)
	if err == nil {
		defer context.AfterFunc(ctx, func() { _ = tmp.Close() })() // ends the copy
		_, err = io.Copy(w, beginPass(ctx, "encrypting", b.content.Size(), nil).trackReads("", b.content))
		err = errors.Join(err, w.Close())
	}
	if err := errors.Join(err, tmp.Sync(), tmp.Close()); err != nil {
		return fmt.Errorf("encrypt: %w", cmp.Or(ctx.Err(), err))
	}
	return os.Rename(tmp.Name(), path)
}

// recipientOf returns who can read what the identity can.
func recipientOf(id age.Identity) []age.Recipient {
	switch id := id.(type) {
	case *age.X25519Identity:
		return []age.Recipient{id.Recipient()}
	case *age.HybridIdentity:
		return []age.Recipient{id.Recipient()}
	}
	return nil
}

// hasAgeHeader reports whether the file is encrypted. A file that cannot be read is not.
func hasAgeHeader(f io.ReaderAt) bool {
	start := make([]byte, len(ageHeader))
	_, err := f.ReadAt(start, 0)
	return err == nil && string(start) == ageHeader
}

// isEncrypted is like hasAgeHeader, for the file at path.
func isEncrypted(path string) bool {
	f, err := os.Open(path)
	if err != nil {
		return false
	}
	defer f.Close() //nolint:errcheck // only read
	return hasAgeHeader(f)
}

// decrypt returns the content of a file, which may be encrypted or not.
func decrypt(f *os.File, identities []age.Identity) (*io.SectionReader, error) {
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	plain := io.NewSectionReader(f, 0, info.Size())
	if !hasAgeHeader(f) {
		return plain, nil
	}
	if len(identities) == 0 {
		return nil, errors.New("it is encrypted: pass --identity-file")
	}
	content, size, err := age.DecryptReaderAt(f, info.Size(), identities...)
	if _, wrong := errors.AsType[*age.NoIdentityMatchError](err); wrong {
		return nil, errors.New("it is encrypted to other keys than those of --identity-file")
	}
	if err != nil {
		return nil, fmt.Errorf("decrypt: %w", err)
	}
	return io.NewSectionReader(content, 0, size), nil
}
