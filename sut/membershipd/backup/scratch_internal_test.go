package backup

import (
	"bytes"
	"io"
	"path/filepath"
	"testing"

	"filippo.io/age"
	"github.com/nats-io/nats.go/jetstream"
)

func TestAnEncryptedBackupPutsNoPlainTextOnDisk(t *testing.T) {
	t.Parallel()
	ctx, s := t.Context(), startPlain(t, "", jetstream.StreamConfig{Name: "S", Description: "a secret description"})
	s.serveControlAPI()
	sure(s.Publish(ctx, "S", []byte("a secret message")))
	key, path := sure(age.GenerateHybridIdentity()), filepath.Join(t.TempDir(), "b.tar.age")
	f := sure(Save(ctx, s.c, path, Request{AllStreams: true, Recipients: []age.Recipient{key.Recipient()}}, nil))
	defer f.Close() //nolint:errcheck // only read
	scratch := sure(io.ReadAll(io.NewSectionReader(f.f, 0, f.content.Size())))
	if bytes.Contains(scratch, []byte("a secret")) {
		t.Error("the scratch file has plain text")
	}
	opened := sure(Open(ctx, path, key))
	defer opened.Close() //nolint:errcheck // only read
	plain := sure(io.ReadAll(io.NewSectionReader(opened.content, 0, opened.content.Size())))
	if len(plain) != len(scratch) || !bytes.Contains(plain, []byte("a secret message")) {
		t.Error("the backup lacks the message")
	}
}
