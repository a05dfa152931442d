package discover

import (
	"bytes"
	"regexp"

	"github.com/unibus/unibus/sut/spelling"
)

// codeDepth reaches the packages of Java.
const codeDepth = 12

var (
	// libraryList matches the files that name the dependencies of a program, and settingsFile those with addresses.
	libraryList = regexp.MustCompile(`/(go\.mod|(package|composer|deno)\.json|requirements[\w-]*\.txt|` +
		`(pyproject|Cargo)\.toml|pom\.xml|build\.(gradle(\.kts)?|sbt)|Gemfile|Pipfile|[^/]+\.[cf]sproj)$`)
	settingsFile = regexp.MustCompile(`\.(ya?ml|json|toml|properties|ini)$`)

	natsWord    = regexp.MustCompile(`(^|[^a-zA-Z])(j?nats|NATS)([^a-z]|$)|Nats([^a-z]|$)`)
	importLine  = regexp.MustCompile(`\b(import|from|require|use|using|open|include)\b|nats-io/|Transport\.NATS`)
	commentLine = regexp.MustCompile(`^\s*(//|/?\*|# )|// indirect`)
)

// code is what the files of a program show.
type code struct {
	found     bool     // there is source code
	usesNATS  bool     // it names NATS, also through a library of the project
	hasClient bool     // it imports a library for NATS
	addresses []string // lines that may have one of a server
}

func (c *code) add(more code) {
	c.found, c.usesNATS = c.found || more.found, c.usesNATS || more.usesNATS
	c.hasClient = c.hasClient || more.hasClient
	c.addresses = append(c.addresses, more.addresses...)
}

// codeIndex reads each file and folder once, however many projects are tried.
type codeIndex struct {
	root string // the folder of the experiment
	read map[string]code
}

// at returns what a file or a folder shows.
func (x codeIndex) at(path string) code {
	c, known := x.read[path]
	switch {
	case known:
	case isFile(path):
		c = readCode(path)
	default:
		files, _ := filesBelow(path, codeDepth)
		for _, file := range files {
			c.add(x.at(file))
		}
	}
	x.read[path] = c
	return c
}

func readCode(file string) code {
	c := code{found: sourceFile.MatchString(file) || libraryList.MatchString(file)}
	if testFile.MatchString(file) || !c.found && !settingsFile.MatchString(file) {
		return code{}
	}
	const longestLine = 500                          // longer ones are generated
	text, _ := spelling.ReadFile(file, maxFileBytes) // and so is a larger file
	for line := range bytes.Lines(text) {
		hasPort := bytes.Contains(line, []byte(":4222"))
		if len(line) > longestLine || !hasPort && !bytes.Contains(bytes.ToLower(line), []byte("nats")) {
			continue
		}
		if commentLine.Match(line) {
			continue
		}
		c.usesNATS = c.usesNATS || c.found && (hasPort || natsWord.Match(line))
		if sourceFile.MatchString(file) && natsWord.Match(line) {
			c.hasClient = c.hasClient || importLine.Match(line)
		}
		if hasPort || bytes.Contains(line, []byte("nats://")) {
			c.addresses = append(c.addresses, string(line))
		}
	}
	if !c.found && c.addresses != nil && composeSign.Match(text) {
		return code{} // the addresses of other services
	}
	return c
}
