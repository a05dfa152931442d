package manual

import (
	"io/fs"
	"regexp"
	"strings"
)

var include = regexp.MustCompile(`(?m)^include (.*)`)

// Makefile returns the repository's Makefile followed by the files that it includes, with comments removed.
func Makefile(repo fs.FS) (string, error) {
	text, err := fs.ReadFile(repo, "Makefile")
	if err != nil {
		return "", err
	}
	for _, m := range include.FindAllStringSubmatch(string(text), -1) {
		for name := range strings.FieldsSeq(m[1]) {
			part, err := fs.ReadFile(repo, name)
			if err != nil {
				return "", err
			}
			text = append(text, part...)
		}
	}
	return comment.ReplaceAllString(string(text), ""), nil
}
