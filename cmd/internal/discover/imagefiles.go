package discover

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"

	"github.com/unibus/unibus/sut/base/spelling"
)

// imageFiles gives access to the files in a server's image.
type imageFiles struct {
	read         func(name string, limit int64) ([]byte, error)
	buildContext string // "" for a prebuilt image
	// lacksStockFiles is set if the image was built without the official base image; see [withEmptyBase].
	lacksStockFiles bool
	err             error // the first failure of lookup, other than a missing file
}

// lookup returns the file at the absolute path name. If the file is an unchanged copy of a file in the build context,
// the result refers to the original, so that the experiment follows the user's later edits. f may be nil.
func (f *imageFiles) lookup(name string) (mount, bool) {
	if f == nil {
		return mount{}, false
	}
	content, err := f.read(name, maxFileBytes)
	if err != nil {
		if f.err == nil && !errors.Is(err, fs.ErrNotExist) {
			f.err = err
		}
		return mount{}, false
	}
	if source := f.originalOf(name, content); source != "" {
		return mount{source: source}, true
	}
	return mount{content: string(content)}, true
}

// originalOf returns the file in the build context that has the given content, or "" if there is none. If several
// files have it, only one of them may have the base name of name, or the original is unknown.
func (f *imageFiles) originalOf(name string, content []byte) string {
	if f.buildContext == "" || len(content) == 0 {
		return ""
	}
	files, _ := filesBelow(f.buildContext, maxDepth) // without the original, the experiment gets a copy
	files = slices.DeleteFunc(files, func(file string) bool { return !hasContent(file, content) })
	if len(files) > 1 {
		files = slices.DeleteFunc(files, func(file string) bool { return filepath.Base(file) != path.Base(name) })
	}
	if len(files) != 1 {
		return ""
	}
	return files[0]
}

func hasContent(file string, content []byte) bool {
	if info, err := os.Stat(file); err != nil || info.Size() != int64(len(content)) {
		return false
	}
	text, err := os.ReadFile(file)
	return err == nil && bytes.Equal(text, content)
}

// text returns the content of a file that [container.lookupFile] has found, or "" if it cannot be read.
func (m mount) text() string {
	if m.source == "" {
		return m.content
	}
	text, _ := spelling.ReadFile(m.source, maxFileBytes)
	return string(text)
}
