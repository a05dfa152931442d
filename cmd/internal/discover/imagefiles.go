package discover

import (
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// This file tracks the files that a Dockerfile creates without a counterpart on this machine: copies from another
// stage, downloads, and the output of RUN. If the server's configuration is such a file, 'chaos init' must ask the user
// for it. Otherwise the experiment would test the default settings, or an outdated copy, and nobody would notice.
//
// Without building the image, this is a heuristic with two levels of confidence. "RUN gen > a.conf" surely writes
// a.conf, so it hides a file that was copied there earlier. "RUN gen a.conf" may only read a.conf, so it counts only if
// nothing else supplies that file.

// addOpaque records that the build writes unknown content to the file name.
func (s *stage) addOpaque(name string) {
	s.mounts = append(s.mounts, mount{target: s.abs(name), opaque: true})
}

// addOpaqueCopy records a COPY or ADD whose source is not in the build context. Nothing shows whether the source is a
// file or a folder, or whether the target is a folder or a new name, so every plausible reading is recorded.
func (s *stage) addOpaqueCopy(source, target string) {
	s.addOpaque(target)
	inTarget := path.Join(target, path.Base(source))
	if strings.Contains(path.Base(source), "*") {
		s.possibleFiles = append(s.possibleFiles, s.abs(inTarget))
	} else {
		s.addOpaque(inTarget)
	}
	// A source without an extension may be a folder. If it is copied to the root, it is far more often a program.
	isFolder := strings.HasSuffix(source, "/") || strings.HasSuffix(source, "/.")
	if isFolder || path.Ext(source) == "" && s.abs(target) != "/" {
		s.possibleFiles = append(s.possibleFiles, s.abs(target)+"/")
	}
}

// addHeredocCopy records a here-document that COPY or ADD writes to target, which is a folder or the file's name.
func (s *stage) addHeredocCopy(doc heredoc, target string) {
	// Docker expands variables and escapes in an unquoted here-document, and the base image's variables are unknown.
	opaque := !doc.quoted && strings.ContainsAny(doc.body, `$\`)
	for _, name := range []string{target, path.Join(target, doc.name)} {
		s.mounts = append(s.mounts, mount{target: s.abs(name), content: doc.body, opaque: opaque})
	}
}

var (
	tarArchive = regexp.MustCompile(`\.(tar(\.\w+)?|tgz)$`)
	configName = regexp.MustCompile(`[\w./-]+\.conf\b`)
	// writtenFile captures the target of a redirection, or the last operand of tee, cp, mv or sed -i.
	writtenFile = regexp.MustCompile(`(?m)>[ \t]*["']?([\w./-]+)|` +
		`\b(?:tee|cp|mv|sed\s+-i)\b(?:'[^']*'|"[^"]*"|[^;&|<>\n'"])*[ \t]["']?([\w./-]+)["']?[ \t]*(?:[;&|<]|$)`)
)

// addScriptOutput records the files that a shell script in a RUN instruction writes, or may write.
func (s *stage) addScriptOutput(script string) {
	for _, name := range configName.FindAllString(script, -1) {
		s.possibleFiles = append(s.possibleFiles, s.abs(name))
	}
	for _, match := range writtenFile.FindAllStringSubmatch(script, -1) {
		s.addOpaque(match[1] + match[2]) // one of the two is empty
	}
}

// onlyInImage reports whether the file at the absolute path name appears to be a product of the image's build.
func (c container) onlyInImage(name string) bool {
	for _, m := range slices.Backward(c.mounts) {
		if m.target == name && m.opaque {
			return true
		}
		below := relativeTo(m.target, name)
		inFolder := m.source != "" && filepath.IsLocal(below) && isFile(filepath.Join(m.source, below))
		if m.target == name || inFolder {
			return false
		}
	}
	return slices.ContainsFunc(c.possibleFiles, func(pattern string) bool {
		if strings.HasSuffix(pattern, "/") {
			return isBelow(pattern, name)
		}
		matches, _ := path.Match(pattern, name) // an invalid pattern matches nothing
		return matches
	})
}
