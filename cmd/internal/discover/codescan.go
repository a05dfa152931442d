package discover

import (
	"bytes"
	"regexp"

	"github.com/unibus/unibus/sut/base/spelling"
)

// This file searches source code for signs that a program uses NATS, which helps 'chaos init' to tell clients
// from other services. It is a text search that works for any language.

// codeDepth limits the directory depth of a source scan. It is large enough for Java package trees.
const codeDepth = 12

var (
	// libraryList matches dependency manifests, and settingsFile matches files that may configure an address.
	libraryList = regexp.MustCompile(`/(go\.mod|(package|composer|deno)\.json|requirements[\w-]*\.txt|` +
		`(pyproject|Cargo)\.toml|pom\.xml|build\.(gradle(\.kts)?|sbt)|Gemfile|Pipfile|[^/]+\.[cf]sproj)$`)
	settingsFile = regexp.MustCompile(`\.(ya?ml|json|toml|properties|ini)$`)

	// natsWord matches NATS as a word or as a part of a camel-case name, but not "gnats". jnats is the Java client.
	natsWord = regexp.MustCompile(`(^|[^a-zA-Z])(j?nats|NATS)([^a-z]|$)|Nats([^a-z]|$)`)
	// importLine matches the import keywords of common languages, a line in a Go import block, and NestJS's transport.
	importLine = regexp.MustCompile(`\b(import|from|require|use|using|open|include)\b|nats-io/|Transport\.NATS`)
	// commentLine also matches an indirect dependency in go.mod, which the program does not use itself.
	commentLine = regexp.MustCompile(`^\s*(//|/?\*|# )|// indirect`)
)

// codeEvidence is what a text search of a program's files reveals about its use of NATS.
type codeEvidence struct {
	hasSource   bool     // there is source code or a dependency manifest
	usesNATS    bool     // the code or its manifest mentions NATS or port 4222
	importsNATS bool     // a source file imports a NATS library
	addresses   []string // lines that may contain a server's address
}

func (c *codeEvidence) add(more codeEvidence) {
	c.hasSource = c.hasSource || more.hasSource
	c.usesNATS = c.usesNATS || more.usesNATS
	c.importsNATS = c.importsNATS || more.importsNATS
	c.addresses = append(c.addresses, more.addresses...)
}

// codeIndex caches scans by path, because many candidate projects are tried over the same source tree.
type codeIndex struct {
	root   string // the experiment's directory
	byPath map[string]codeEvidence
}

// scan returns the evidence in a file or a directory tree.
func (x codeIndex) scan(path string) codeEvidence {
	c, known := x.byPath[path]
	switch {
	case known:
	case isFile(path):
		c = readCode(path)
	default:
		files, _ := filesBelow(path, codeDepth)
		for _, file := range files {
			c.add(x.scan(file))
		}
	}
	x.byPath[path] = c
	return c
}

// readCode scans one file, ignoring tests and comment lines.
func readCode(file string) codeEvidence {
	c := codeEvidence{hasSource: sourceFile.MatchString(file) || libraryList.MatchString(file)}
	if testFile.MatchString(file) || !c.hasSource && !settingsFile.MatchString(file) {
		return codeEvidence{}
	}
	const longestLine = 500                          // longer lines are assumed to be generated
	text, _ := spelling.ReadFile(file, maxFileBytes) // an oversized file is skipped for the same reason
	for line := range bytes.Lines(text) {
		hasPort := bytes.Contains(line, []byte(":4222"))
		if len(line) > longestLine || !hasPort && !bytes.Contains(bytes.ToLower(line), []byte("nats")) {
			continue
		}
		if commentLine.Match(line) {
			continue
		}
		c.usesNATS = c.usesNATS || c.hasSource && (hasPort || natsWord.Match(line))
		if sourceFile.MatchString(file) && natsWord.Match(line) {
			c.importsNATS = c.importsNATS || importLine.Match(line)
		}
		if hasPort || bytes.Contains(line, []byte("nats://")) {
			c.addresses = append(c.addresses, string(line))
		}
	}
	if !c.hasSource && c.addresses != nil && composePattern.Match(text) {
		return codeEvidence{} // a Compose file's addresses belong to other services
	}
	return c
}
