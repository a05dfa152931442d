package spelling

import (
	"fmt"
	"regexp"
)

const maxExpansion = 4 << 20

var (
	reference  = regexp.MustCompile(`\$\{?(\w+)`)
	assignment = regexp.MustCompile(`#.*|(\w+)[ \t]*[=:][ \t]*(?:('[^']*')|("(?:\\(?s:.)|[^"\\])*"|.*))`)
)

// Expansion counts the bytes that variables add to one file, before a parser expands them. Values that
// refer to each other can multiply with every line.
type Expansion struct {
	added int
	sizes map[string]int // of the file's own variables
}

// Add counts the references in a part of the file.
func (b *Expansion) Add(text string, variables ...map[string]string) error {
	for _, m := range reference.FindAllStringSubmatch(text, -1) {
		size := b.sizes[m[1]]
		for _, values := range variables {
			size = max(size, len(values[m[1]]))
		}
		b.added += size
		if b.added > maxExpansion {
			return fmt.Errorf("its variables expand to more than the limit of %d MiB", maxExpansion>>20)
		}
	}
	return nil
}

// ReadEnvFile returns the text of a .env file, which may also refer to outer variables.
func ReadEnvFile(path string, outer map[string]string) ([]byte, error) {
	text, err := ReadFile(path, maxExpansion)
	b := Expansion{sizes: map[string]int{}}
	for _, m := range assignment.FindAllStringSubmatch(string(text), -1) {
		name, literal, value, before := m[1], m[2], m[3], b.added
		if err := b.Add(value, outer); err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}
		b.sizes[name] = len(literal) + len(value) + b.added - before
	}
	return text, err
}
