package natsconf

import (
	"go/ast"
	"go/parser"
	gotoken "go/token"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// TestSchemasHaveEveryKeyOfTheServer fails when a new nats-server has a setting without a fate.
func TestSchemasHaveEveryKeyOfTheServer(t *testing.T) {
	dir, err := exec.Command("go", "list", "-m", "-f", "{{.Dir}}", "github.com/nats-io/nats-server/v2").Output()
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(strings.TrimSpace(string(dir)), "server", "opts.go")
	source, err := parser.ParseFile(gotoken.NewFileSet(), path, nil, 0)
	if err != nil {
		t.Fatal(err)
	}
	for function, s := range map[string]*schema{
		"processConfigFileLine": topLevelSchema, "parseCluster": clusterBlock, "parseGateway": gatewayBlock,
		"parseJetStream": jetStreamBlock, "parseLeafNodes": leafnodesBlock, "parseRemoteLeafNodes": remoteBlock,
		"parseLeafAuthorization": leafnodesBlock.blocks["authorization"], "parseLeafUsers": userBlock,
		"parseAuthorization": authorizationBlock, "parseAuthCallout": authorizationBlock.blocks["auth_callout"],
		"parseAccounts": accountBlock, "parseJetStreamForAccount": accountBlock.blocks["jetstream"],
		"parseUsers": userBlock, "parseTLS": linkTLSSchema,
	} {
		settings := longestSwitch(source, function)
		if len(settings) < 4 {
			t.Errorf("%s has the settings %v", function, settings)
		}
		for _, aliases := range settings {
			want, _, _ := s.lookUp(aliases[0])
			for _, key := range aliases {
				if name, f, _ := s.lookUp(key); f == settingUnknown || name != want {
					t.Errorf("%s: the schema does not have %s as a name of %s", function, key, want)
				}
			}
		}
	}
}

// longestSwitch returns the strings of each case.
func longestSwitch(source *ast.File, function string) (longest [][]string) {
	ast.Inspect(source, func(n ast.Node) bool {
		if s, ok := n.(*ast.SwitchStmt); ok && len(labels(s)) > len(longest) {
			longest = labels(s)
		}
		f, ok := n.(*ast.FuncDecl)
		return !ok || f.Name.Name == function
	})
	return longest
}

func labels(s *ast.SwitchStmt) (cases [][]string) {
	for _, clause := range s.Body.List {
		var words []string
		for _, label := range clause.(*ast.CaseClause).List {
			if word, ok := label.(*ast.BasicLit); ok {
				words = append(words, strings.Trim(word.Value, `"`))
			}
		}
		if words != nil {
			cases = append(cases, words)
		}
	}
	return cases
}
