package experiment

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"
)

// Limits on the size of input files.
const (
	maxFileBytes = 4 << 20
	maxEntries   = 2000    // in one list or mapping
	maxValues    = 500_000 // in one file, with its aliases expanded
)

// parseDocuments parses the YAML documents in content, enforces the limits above, and resolves merge keys. It
// omits empty documents.
func parseDocuments(content []byte) (docs []*yaml.Node, err error) {
	for i, line := range bytes.Split(content, []byte("\n")) {
		if !utf8.Valid(line) {
			return nil, fmt.Errorf("yaml: line %d: the text is not UTF-8: save the file in that encoding", i+1)
		}
	}
	e := aliasWalker{ancestors: map[*yaml.Node]bool{}}
	d := yaml.NewDecoder(bytes.NewReader(content))
	for {
		doc := &yaml.Node{}
		switch err := d.Decode(doc); {
		case errors.Is(err, io.EOF):
			return docs, nil
		case err != nil && bytes.Contains(content, []byte("\n\t")):
			return nil, fmt.Errorf("%w; YAML is indented with spaces, and the file has tabs", err)
		case err != nil:
			return nil, err
		case len(doc.Content) == 0 || doc.Content[0].Tag == "!!null":
			continue
		}
		if err := e.visit(doc); err != nil {
			return nil, err
		}
		docs = append(docs, doc)
	}
}

// An aliasWalker traverses YAML as if its aliases were expanded. It rejects cycles and excessive expansion, so
// that later code can follow aliases without checking for either.
type aliasWalker struct {
	values    int                 // the number of nodes visited so far
	ancestors map[*yaml.Node]bool // of the node that is being visited
}

// visit checks the tree at n, and resolves its merge keys from the bottom up.
func (e *aliasWalker) visit(n *yaml.Node) error {
	n = cmp.Or(n.Alias, n)
	entries := len(n.Content)
	if n.Kind == yaml.MappingNode {
		entries /= 2
	}
	e.values++
	switch {
	case e.ancestors[n]:
		return fmt.Errorf("yaml: line %d: the anchor %q contains itself", n.Line, n.Anchor)
	case entries > maxEntries:
		return fmt.Errorf("yaml: line %d: this list or mapping has %d entries, and the limit is %d", n.Line, entries,
			maxEntries)
	case e.values > maxValues:
		return fmt.Errorf("yaml: line %d: the file exceeds the limit of %d values once its aliases are expanded", n.Line,
			maxValues)
	}
	e.ancestors[n] = true
	defer delete(e.ancestors, n)
	for _, child := range n.Content {
		if err := e.visit(child); err != nil {
			return err
		}
	}
	if n.Kind == yaml.MappingNode {
		return resolveMergeKeys(n)
	}
	return nil
}

// resolveMergeKeys replaces the merge key "<<" in mapping n with the entries that it refers to. The mapping's
// own keys take precedence, followed by the keys of earlier sources.
func resolveMergeKeys(n *yaml.Node) error {
	var pairs, sources []*yaml.Node
	has := map[string]bool{}
	for pair := range slices.Chunk(n.Content, 2) {
		switch {
		case pair[0].Tag != "!!merge":
			pairs = append(pairs, pair...)
			has[pair[0].Value] = true
		case pair[1].Kind == yaml.SequenceNode:
			sources = append(sources, pair[1].Content...)
		default:
			sources = append(sources, pair[1])
		}
	}
	for _, source := range sources {
		mapping := cmp.Or(source.Alias, source)
		if mapping.Kind != yaml.MappingNode {
			return fmt.Errorf("yaml: line %d: '<<' takes a mapping, or a list of mappings", source.Line)
		}
		for pair := range slices.Chunk(mapping.Content, 2) {
			if !has[pair[0].Value] {
				pairs = append(pairs, pair...)
				has[pair[0].Value] = true
			}
		}
	}
	n.Content = pairs
	return nil
}
