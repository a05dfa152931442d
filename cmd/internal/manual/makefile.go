package manual

import (
	"io/fs"
	"regexp"
	"strings"
)

var include = regexp.MustCompile(`(?m)^include (.*)`)

// Makefile returns that of a repository with the files that it includes, and without comments.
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
