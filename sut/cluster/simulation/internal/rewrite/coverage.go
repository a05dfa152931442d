package rewrite

import (
	"math/bits"
	"regexp"
	"slices"
	"strings"
)

// Go's linker leaves this part of the memory free for the arguments of a program in a browser.
const (
	coverageAt   = 4096
	coverageSize = 8192
)

// Coverage is a set of functions, with a bit for each of [Result.Functions].
type Coverage [coverageSize]byte

// CoverageIn returns the functions that a program has called. It points into the program's memory.
func CoverageIn(memory []byte) *Coverage { return (*Coverage)(memory[coverageAt:]) }

// Add adds the functions of other, and returns how many of them are new.
func (c *Coverage) Add(other *Coverage) (added int) {
	for i, b := range other {
		added += bits.OnesCount8(b &^ c[i])
		c[i] |= b
	}
	return added
}

// Has reports whether a function is in the set.
func (c *Coverage) Has(function int) bool { return c[function/8]&(1<<(function%8)) != 0 }

var (
	// The linker replaces these characters of names by "_".
	punctuation = regexp.MustCompile(`[^\w.]`)
	receiver    = regexp.MustCompile(`\.__(\w+)_\.`)
	// generated matches the wrappers and initializers that the compiler adds.
	generated = regexp.MustCompile(`(_fm|\.(defer|go)wrap\d+|\.init(\.\d+)?)$`)
)

// chooseFunctions gives a bit to each function in the packages below the prefixes. It returns the bits
// by the position in the code section, and the name for each bit.
func chooseFunctions(all, prefixes []string) (bit map[int]int, names []string) {
	var written []string
	for _, p := range prefixes {
		written = append(written, punctuation.ReplaceAllString(p, "_"))
	}
	bit = map[int]int{}
	for at, name := range all {
		i := slices.IndexFunc(written, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
		if i >= 0 && !generated.MatchString(name) && len(names) < 8*coverageSize {
			bit[at] = len(names)
			names = append(names, receiver.ReplaceAllString(prefixes[i]+name[len(written[i]):], ".(*$1)."))
		}
	}
	return bit, names
}

// functionNames returns the names by the position in the code section. Imports have lower indexes.
func functionNames(sections []section) (imported int64, names []string) {
	const ofFunctions = 1
	list := &reader{}
	for _, s := range sections {
		switch r := (&reader{rest: s.content}); {
		case s.id == sectionImport:
			imported = r.unsigned() // Go imports only functions
		case s.id == sectionCustom && string(r.lengthPrefixed()) == "name" && r.byte() == ofFunctions:
			list.rest = r.lengthPrefixed()
			list.unsigned() // its length
		}
	}
	for list.more() {
		if index, name := list.unsigned(), list.lengthPrefixed(); index == imported+int64(len(names)) {
			names = append(names, string(name))
		}
	}
	return imported, names
}
