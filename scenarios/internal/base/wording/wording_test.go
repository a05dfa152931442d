package wording_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
)

const moduleRoot = "../../../.."

// TestDaemonStillUsesEachPhrase reads the constants from wording.go, so that a new phrase cannot be left unchecked.
func TestDaemonStillUsesEachPhrase(t *testing.T) {
	checked := 0
	for node := range ast.Preorder(parse(t, "wording.go")) {
		spec, ok := node.(*ast.ValueSpec)
		if !ok {
			continue
		}
		checked++
		name, files := spec.Names[0].Name, strings.Fields(spec.Comment.Text())
		phrase, ok := stringValue(spec.Values[0])
		if !ok || len(files) == 0 {
			t.Errorf("%s must be a string literal, followed by a comment that names the daemon's source file", name)
			continue
		}
		matches := func(literal string) bool {
			return literal == phrase || strings.Contains(phrase, " ") && strings.Contains(literal, phrase)
		}
		for _, file := range files {
			if !slices.ContainsFunc(stringLiterals(t, file), matches) {
				t.Errorf("%s no longer has %q, which a scenario looks for; update wording.%s", file, phrase, name)
			}
		}
	}
	if checked == 0 {
		t.Fatal("found no phrases in wording.go")
	}
}

func parse(t *testing.T, path string) *ast.File {
	t.Helper()
	file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.ParseComments)
	if err != nil {
		t.Fatal(err)
	}
	return file
}

// stringLiterals returns the strings in a source file. It ignores comments, which often keep an old wording.
func stringLiterals(t *testing.T, file string) (literals []string) {
	t.Helper()
	for node := range ast.Preorder(parse(t, filepath.Join(moduleRoot, file))) {
		if value, ok := stringValue(node); ok {
			literals = append(literals, value)
		}
	}
	return literals
}

// stringValue evaluates a string literal, or a concatenation of literals such as a message that spans two lines.
func stringValue(node ast.Node) (value string, ok bool) {
	switch node := node.(type) {
	case *ast.BasicLit:
		value, err := strconv.Unquote(node.Value)
		return value, node.Kind == token.STRING && err == nil
	case *ast.BinaryExpr:
		left, leftOK := stringValue(node.X)
		right, rightOK := stringValue(node.Y)
		return left + right, node.Op == token.ADD && leftOK && rightOK
	}
	return "", false
}
