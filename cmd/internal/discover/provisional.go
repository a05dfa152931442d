package discover

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/unibus/unibus/sut/spelling"
)

// An experiment from incomplete sources is provisional. Its last line has a digest of all that was written, so
// that the next draft can replace it without the loss of an edit.
const provisionalMark = "\n# The sources were incomplete. 'chaos init' replaces this file until you edit it: "

// sealed returns the text with that line. side is "" without a side folder.
func sealed(text []byte, side string) []byte {
	all := bytes.Clone(text)
	_ = filepath.WalkDir(side, func(path string, e fs.DirEntry, err error) error { // an unread file changes the digest
		if err != nil {
			return err
		}
		target, _ := os.Readlink(path)
		all = fmt.Appendf(all, "%q%q", relativeTo(filepath.Dir(side), path), target)
		if info, err := e.Info(); err == nil && e.Type().IsRegular() { // not its content, which may be secret
			all = fmt.Appendf(all, "%d %d", info.Size(), info.ModTime().UnixNano())
		}
		return nil
	})
	return fmt.Appendf(bytes.Clone(text), "%s%.8x\n", provisionalMark, sha256.Sum256(all))
}

// removeProvisional makes room for a new experiment, or says why it cannot.
func removeProvisional(path string) error {
	taken := fmt.Errorf("%s exists already: edit it, remove it, or name another file", path)
	if !isFile(path) {
		return taken
	}
	old, _ := spelling.ReadFile(path, maxFileBytes) // then it has no mark
	text, _, marked := bytes.Cut(old, []byte(provisionalMark))
	if !marked {
		return taken
	}
	names := sideNames(path)
	for _, side := range append([]string{""}, names[:len(names)-1]...) {
		if bytes.Equal(old, sealed(text, side)) {
			return errors.Join(os.Remove(path), os.RemoveAll(side))
		}
	}
	return taken
}
