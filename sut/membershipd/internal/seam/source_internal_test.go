package seam

import (
	"bytes"
	"cmp"
	"encoding/json"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync"
	"testing"
)

const natsServer = "github.com/nats-io/nats-server/v2/server"

// serverSource is the package that the go command selects. Functions have the linker's names, such as (*raft).run.
type serverSource struct {
	pkg       *types.Package // from the source, because the compiler's export data lacks private names
	functions map[string][]byte
	calls     map[string][]call // by their first argument
	literals  map[string]bool
}

// A call is one whose first argument is a constant string.
type call struct {
	function, method string
	args             []ast.Expr
}

func readServer(t *testing.T) *serverSource {
	t.Helper()
	s, err := loadServer()
	if err != nil {
		t.Fatalf("read the source of nats-server: %v", err)
	}
	return s
}

var loadServer = sync.OnceValues(func() (*serverSource, error) {
	list := exec.Command("go", "list", "-trimpath", "-export", "-deps", "-json=ImportPath,Export,Dir,GoFiles", natsServer)
	list.Env, list.Stderr = append(os.Environ(), "CGO_ENABLED=0"), os.Stderr
	out, err := list.Output()
	var last struct { // the server comes after its dependencies
		ImportPath, Export, Dir string
		GoFiles                 []string
	}
	exports := map[string]string{}
	for d := json.NewDecoder(bytes.NewReader(out)); err == nil && d.More(); {
		err = d.Decode(&last)
		exports[last.ImportPath] = last.Export
	}
	if err != nil {
		return nil, err
	}
	s := &serverSource{functions: map[string][]byte{}, calls: map[string][]call{}, literals: map[string]bool{}}
	var files []*ast.File
	set := token.NewFileSet()
	for _, name := range last.GoFiles {
		code, errRead := os.ReadFile(filepath.Join(last.Dir, name))
		file, err := parser.ParseFile(set, name, code, parser.SkipObjectResolution)
		if err := cmp.Or(errRead, err); err != nil {
			return nil, err
		}
		s.index(file, code)
		files = append(files, file)
	}
	config := types.Config{IgnoreFuncBodies: true, Importer: importer.ForCompiler(set, "gc",
		func(path string) (io.ReadCloser, error) { return os.Open(exports[path]) })}
	s.pkg, err = config.Check(natsServer, set, files, nil)
	return s, err
})

func (s *serverSource) index(file *ast.File, code []byte) {
	function, constants := "", map[string]string{}
	value := func(e ast.Expr) (text string) {
		switch e := e.(type) {
		case *ast.BasicLit:
			text, _ = strconv.Unquote(e.Value)
		case *ast.Ident:
			text = constants[e.Name]
		}
		return text
	}
	for node := range ast.Preorder(file) {
		switch n := node.(type) {
		case *ast.FuncDecl:
			function = n.Name.Name
			if n.Recv != nil {
				function = "(" + types.ExprString(n.Recv.List[0].Type) + ")." + function
			}
			s.functions[function] = code[n.Pos()-file.FileStart : n.End()-file.FileStart]
		case *ast.BasicLit:
			s.literals[value(n)] = true
		case *ast.ValueSpec:
			if len(n.Values) == 1 {
				constants[n.Names[0].Name] = value(n.Values[0])
			}
		case *ast.CallExpr:
			if len(n.Args) > 0 && value(n.Args[0]) != "" {
				format := value(n.Args[0])
				s.calls[format] = append(s.calls[format], call{function, types.ExprString(n.Fun), n.Args[1:]})
			}
		}
	}
}
