package control_test

import (
	"bytes"
	"encoding/json"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/unibus/unibus/sut/membershipd/control"
	"github.com/unibus/unibus/sut/membershipd/health"
)

const manualPage = "../../../docs/control-api.md"

// types maps the names in the document to Go types.
var types = map[string]func() any{
	"none":                 func() any { return new(struct{}) },
	"AuditRequest":         func() any { return new(control.AuditRequest) },
	"AuditResponse":        func() any { return new(control.AuditResponse) },
	"Change":               func() any { return new(control.Change) },
	"GetRequest":           func() any { return new(control.GetRequest) },
	"ListResponse":         func() any { return new(control.ListResponse) },
	"NodeRequest":          func() any { return new(control.NodeRequest) },
	"ResolveRequest":       func() any { return new(control.ResolveRequest) },
	"NodeRemoveResponse":   func() any { return new(control.NodeRemoveResponse) },
	"PageRequest":          func() any { return new(control.PageRequest) },
	"PutRequest":           func() any { return new(control.PutRequest) },
	"PutResponse":          func() any { return new(control.PutResponse) },
	"Role":                 func() any { return new(control.Role) },
	"RoleListResponse":     func() any { return new(control.RoleListResponse) },
	"RolePutRequest":       func() any { return new(control.RolePutRequest) },
	"RoleRequest":          func() any { return new(control.RoleRequest) },
	"Room":                 func() any { return new(control.Room) },
	"RoomCreateRequest":    func() any { return new(control.RoomCreateRequest) },
	"RoomGrantRequest":     func() any { return new(control.RoomGrantRequest) },
	"RoomListResponse":     func() any { return new(control.RoomListResponse) },
	"RoomRequest":          func() any { return new(control.RoomRequest) },
	"RoomRevokeRequest":    func() any { return new(control.RoomRevokeRequest) },
	"RoomShowRequest":      func() any { return new(control.RoomShowRequest) },
	"RoomUpdateRequest":    func() any { return new(control.RoomUpdateRequest) },
	"ScaleRequest":         func() any { return new(control.ScaleRequest) },
	"Setting":              func() any { return new(control.Setting) },
	"Status":               func() any { return new(health.Status) },
	"User":                 func() any { return new(control.User) },
	"UserAddRequest":       func() any { return new(control.UserAddRequest) },
	"UserBindRequest":      func() any { return new(control.UserBindRequest) },
	"UserUnbindRequest":    func() any { return new(control.UserUnbindRequest) },
	"UserImportRequest":    func() any { return new(control.UserImportRequest) },
	"UserImportResponse":   func() any { return new(control.UserImportResponse) },
	"UserListResponse":     func() any { return new(control.UserListResponse) },
	"UserRequest":          func() any { return new(control.UserRequest) },
	"UserShowRequest":      func() any { return new(control.UserShowRequest) },
	"UserRotateRequest":    func() any { return new(control.UserRotateRequest) },
	"UserSetRoleRequest":   func() any { return new(control.UserSetRoleRequest) },
	"UserSetExpiryRequest": func() any { return new(control.UserSetExpiryRequest) },
}

// constants are the values of this package's constants whose names begin so, read from its source:
// a new one cannot be forgotten here.
func constants(t *testing.T, prefix, typed string) []string {
	t.Helper()
	files, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}
	var values []string
	for _, name := range files {
		if strings.HasSuffix(name, "_test.go") {
			continue
		}
		f, err := parser.ParseFile(token.NewFileSet(), name, nil, 0)
		if err != nil {
			t.Fatal(err)
		}
		ast.Inspect(f, func(n ast.Node) bool {
			spec, ok := n.(*ast.ValueSpec)
			if !ok || len(spec.Values) != 1 || !strings.HasPrefix(spec.Names[0].Name, prefix) {
				return true
			}
			if id, _ := spec.Type.(*ast.Ident); (id == nil) != (typed == "") || id != nil && id.Name != typed {
				return true
			}
			if lit, ok := spec.Values[0].(*ast.BasicLit); ok && lit.Kind == token.STRING {
				v, err := strconv.Unquote(lit.Value)
				if err != nil {
					t.Fatal(err)
				}
				values = append(values, v)
			}
			return true
		})
	}
	return values
}

// endpoint is a row of the document's table. request and answer name Go types.
type endpoint struct{ subject, who, request, answer string }

var endpointRow = regexp.MustCompile("(?m)^[|] `([a-z]+[.][a-z]+)` [|](.*)[|] (\\w+) [|] (\\w+) [|]$")

func endpoints(t *testing.T) []endpoint {
	t.Helper()
	b, err := os.ReadFile(manualPage)
	if err != nil {
		t.Fatal(err)
	}
	var all []endpoint
	for _, m := range endpointRow.FindAllStringSubmatch(string(b), -1) {
		all = append(all, endpoint{"unibus.v1." + m[1], strings.TrimSpace(m[2]), m[3], m[4]})
	}
	return all
}

// TestEverythingIsDocumented requires that the document has every subject and every code, and no
// others.
func TestEverythingIsDocumented(t *testing.T) {
	want := constants(t, "Subject", "")
	var have []string
	for _, s := range endpoints(t) {
		have = append(have, s.subject)
		if s.who == "" {
			t.Errorf("%s: it does not say who may call it", s.subject)
		}
	}
	slices.Sort(want)
	slices.Sort(have)
	if len(want) < 20 || !slices.Equal(want, have) {
		t.Errorf("the package has  %v,\nand the document %v", want, have)
	}
	b, err := os.ReadFile(manualPage)
	if err != nil {
		t.Fatal(err)
	}
	codes := constants(t, "", "Code")
	if len(codes) < 6 {
		t.Errorf("only %v", codes)
	}
	for _, c := range codes {
		if !strings.Contains(string(b), "\n| `"+c+"` |") {
			t.Errorf("the code %q is not documented", c)
		}
	}
}

// TestExamples requires that each example is exactly the JSON of its Go type.
func TestExamples(t *testing.T) {
	b, err := os.ReadFile("examples.json")
	if err != nil {
		t.Fatal(err)
	}
	var examples map[string]json.RawMessage
	if err := json.Unmarshal(b, &examples); err != nil {
		t.Fatal(err)
	}
	for _, s := range endpoints(t) {
		for _, typ := range []string{s.request, s.answer} {
			body := examples[typ]
			make, ok := types[typ]
			if !ok {
				t.Errorf("%s: the type %s is not known", s.subject, typ)
				continue
			}
			value := make()
			d := json.NewDecoder(bytes.NewReader(body))
			d.DisallowUnknownFields()
			if err := d.Decode(value); err != nil {
				t.Errorf("%s: the example of %s: %v", s.subject, typ, err)
				continue
			}
			again, err := json.Marshal(value)
			if err != nil {
				t.Fatal(err)
			}
			if !reflect.DeepEqual(generic(t, body), generic(t, again)) {
				t.Errorf("%s: the example of %s is\n%s\nand the type makes of it\n%s", s.subject, typ, body, again)
			}
		}
	}
}

func generic(t *testing.T, body []byte) any {
	t.Helper()
	var v any
	d := json.NewDecoder(bytes.NewReader(body))
	d.UseNumber()
	if err := d.Decode(&v); err != nil {
		t.Fatal(err)
	}
	return v
}
