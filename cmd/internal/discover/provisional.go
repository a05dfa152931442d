package discover

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/unibus/unibus/sut/base/spelling"
)

// This file lets the user rerun 'chaos init' after supplying missing files, without the risk of losing edits.
//
// An experiment written from incomplete sources is provisional: its last line holds a digest of its text and of
// the support directory, in which 'chaos init' puts the files that the experiment refers to. The next 'chaos init'
// deletes both only if the digest still matches.

// provisionalMark precedes the digest on the last line of a provisional experiment.
const provisionalMark = "\n# The sources were incomplete. 'chaos init' replaces this file until you edit it: "

// withProvisionalMark returns text followed by the digest line. support is the path of the support directory,
// which may be empty or not exist.
func withProvisionalMark(text []byte, support string) []byte {
	digestInput := bytes.Clone(text)
	// An error can be ignored, because a file that is skipped changes the digest.
	_ = filepath.WalkDir(support, func(path string, e fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		target, _ := os.Readlink(path) // "" unless it is a symbolic link
		digestInput = fmt.Appendf(digestInput, "%q%q", relativeTo(filepath.Dir(support), path), target)
		if info, err := e.Info(); err == nil && e.Type().IsRegular() { // omit the content, which may be secret
			digestInput = fmt.Appendf(digestInput, "%d %d", info.Size(), info.ModTime().UnixNano())
		}
		return nil
	})
	return fmt.Appendf(bytes.Clone(text), "%s%.8x\n", provisionalMark, sha256.Sum256(digestInput))
}

// removeProvisional deletes the experiment at path and its support directory if it is provisional and unedited.
// Otherwise it returns an error.
func removeProvisional(path string) error {
	errExists := fmt.Errorf("%s exists already: edit it, remove it, or name another file", path)
	if !isFile(path) {
		return errExists
	}
	old, _ := spelling.ReadFile(path, maxFileBytes) // an unreadable file has no mark
	text, _, marked := bytes.Cut(old, []byte(provisionalMark))
	if !marked {
		return errExists
	}
	// The mark does not name the support directory, so try no directory and then each existing one.
	names := supportDirNames(path) // the last one is the first unused name
	for _, support := range append([]string{""}, names[:len(names)-1]...) {
		if bytes.Equal(old, withProvisionalMark(text, support)) {
			return errors.Join(os.Remove(path), os.RemoveAll(support))
		}
	}
	return errExists
}
