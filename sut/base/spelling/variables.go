package spelling

import (
	"fmt"
	"regexp"
)

// This file guards the readers of experiment, Compose and .env files against a "billion laughs" input: a small file
// whose variables expand until the process runs out of memory.

// maxExpansion is the maximum number of bytes that variable expansion may add to one file.
const maxExpansion = 4 << 20

var (
	// reference matches $NAME and ${NAME, and captures the name.
	reference = regexp.MustCompile(`\$\{?(\w+)`)
	// assignment matches a comment or an assignment in a .env file. The groups are the name, a single-quoted value, which
	// is not expanded, and any other value.
	assignment = regexp.MustCompile(`#.*|(\w+)[ \t]*[=:][ \t]*(?:('[^']*')|("(?:\\(?s:.)|[^"\\])*"|.*))`)
)

// An Expansion estimates how many bytes variable expansion will add to one file, so that the file can be rejected
// before a parser expands it. Variables that refer to each other can multiply the size with every line. The zero value
// is ready to use.
type Expansion struct {
	added int
	sizes map[string]int // expanded sizes of the variables that the file itself defines
}

// Add counts the variable references in text, which is a part of the file, and returns an error once the total exceeds
// the limit. A variable that has several definitions counts with its longest value.
func (e *Expansion) Add(text string, variables ...map[string]string) error {
	for _, m := range reference.FindAllStringSubmatch(text, -1) {
		size := e.sizes[m[1]]
		for _, values := range variables {
			size = max(size, len(values[m[1]]))
		}
		e.added += size
		if e.added > maxExpansion {
			return fmt.Errorf("its variables expand to more than the limit of %d MiB", maxExpansion>>20)
		}
	}
	return nil
}

// ReadEnvFile returns the unexpanded text of a .env file, or an error if expanding its variables would exceed the
// limit. outer holds the variables that are defined outside the file.
func ReadEnvFile(path string, outer map[string]string) ([]byte, error) {
	text, err := ReadFile(path, maxExpansion)
	if err != nil {
		return nil, err
	}
	e := Expansion{sizes: map[string]int{}}
	for _, m := range assignment.FindAllStringSubmatch(string(text), -1) {
		name, literal, value := m[1], m[2], m[3]
		before := e.added
		if err := e.Add(value, outer); err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}
		// A later reference to this variable adds its own text, plus whatever the references in that text expand to.
		e.sizes[name] = len(literal) + len(value) + e.added - before
	}
	return text, nil
}
