package natsconf

import (
	"bytes"
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/unibus/unibus/sut/cluster"
)

// This file writes settings as a nats-server configuration file.
//
// Settings can hold one value under both its canonical name and an alias, such as max_connections and max_conn. The
// encoder then writes only the canonical name. It learns the aliases from the schema of each block.

// Encode returns settings in nats-server's configuration syntax. The syntax is close to JSON, but strings have
// different escape sequences and keys have none.
func Encode(s cluster.Settings) ([]byte, error) {
	var e encoder
	e.writeFile(s)
	return e.Bytes(), e.err
}

// encoder writes a configuration to its buffer. Its methods record a failure in err.
type encoder struct {
	bytes.Buffer
	err error

	// With linePerValue, every value starts a new line, so that the line number in a nats-server error identifies a
	// setting. paths then has the path of the setting on each line, such as "authorization.users.0".
	linePerValue bool
	paths        []string
}

// bareKey matches the top-level keys that are written without quotes.
var bareKey = regexp.MustCompile(`^\w+$`)

// writeFile writes a whole configuration, sorted by key.
func (e *encoder) writeFile(s cluster.Settings) {
	for _, key := range slices.Sorted(maps.Keys(s)) {
		if topLevelSchema.isDuplicateAlias(s, key) {
			continue
		}
		e.paths = append(e.paths, key)
		if bareKey.MatchString(key) {
			e.WriteString(key + ": ")
		} else {
			e.writeKey(key)
		}
		_, _, inner := topLevelSchema.lookUp(key)
		e.writeValue(s[key], inner, key)
		e.WriteByte('\n')
	}
}

// writeValue writes the value of the setting at path.
func (e *encoder) writeValue(v any, valueSchema *schema, path string) {
	switch x := reflect.ValueOf(v); x.Kind() {
	case reflect.Map:
		e.WriteByte('{')
		keys := slices.DeleteFunc(x.MapKeys(), func(key reflect.Value) bool {
			return valueSchema.isDuplicateAlias(asBlock(v), key.String())
		})
		slices.SortFunc(keys, func(a, b reflect.Value) int { return strings.Compare(a.String(), b.String()) })
		for i, key := range keys {
			at := e.beginElement(i, joinPath(path, key.String()))
			e.writeKey(key.String())
			_, _, inner := valueSchema.lookUp(key.String())
			e.writeValue(x.MapIndex(key).Interface(), inner, at)
		}
		e.WriteByte('}')
	case reflect.Slice:
		e.WriteByte('[')
		for i := range x.Len() {
			e.writeValue(x.Index(i).Interface(), valueSchema, e.beginElement(i, joinPath(path, strconv.Itoa(i))))
		}
		if last := e.Bytes()[e.Len()-1]; last >= '0' && last <= '9' {
			e.WriteByte(' ') // the parser takes "1]" for the start of a string
		}
		e.WriteByte(']')
	case reflect.Float64: // includes integers that were decoded from a plan's JSON
		e.WriteString(strconv.FormatFloat(x.Float(), 'f', -1, 64))
	case reflect.String, reflect.Struct:
		e.WriteString(`"` + escapes.Replace(fmt.Sprint(v)) + `"`)
	default:
		fmt.Fprint(&e.Buffer, v)
	}
}

var escapes = strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\n", `\n`, "\r", `\r`, "\t", `\t`, "\x00", `\x00`)

// beginElement starts the i-th element of a block or list, and returns path.
func (e *encoder) beginElement(i int, path string) string {
	if i > 0 {
		e.WriteByte(',')
	}
	if e.linePerValue {
		e.WriteByte('\n')
		e.paths = append(e.paths, path)
	}
	return path
}

// writeKey writes a key and its colon. Keys have no escape sequences, so it uses a quote that the key does not
// contain.
func (e *encoder) writeKey(key string) {
	for _, quote := range []string{`"`, `'`} {
		if !strings.ContainsAny(key, quote+"\n\x00") {
			e.WriteString(quote + key + quote + ":")
			return
		}
	}
	e.err = fmt.Errorf("the key %q cannot be written in a configuration", key)
}
