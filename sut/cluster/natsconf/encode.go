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

// Encode writes settings in nats-server's syntax. That is nearly JSON, but has other escapes in
// strings, and none in keys.
func Encode(s cluster.Settings) ([]byte, error) {
	var e encoder
	e.file(s)
	return e.Bytes(), e.err
}

type encoder struct {
	bytes.Buffer
	err error

	spread bool     // every value gets a line of its own
	paths  []string // of the lines, if they are spread
}

var word = regexp.MustCompile(`^\w+$`)

func (e *encoder) file(s cluster.Settings) {
	for _, key := range slices.Sorted(maps.Keys(s)) {
		if topLevel.repeats(s, key) {
			continue
		}
		if e.paths = append(e.paths, key); word.MatchString(key) {
			e.WriteString(key + ": ")
		} else {
			e.key(key)
		}
		_, _, inner := topLevel.lookUp(key)
		e.value(s[key], inner, key)
		e.WriteByte('\n')
	}
}

func (e *encoder) value(v any, s *schema, path string) {
	switch x := reflect.ValueOf(v); x.Kind() {
	case reflect.Map:
		e.WriteByte('{')
		keys := slices.DeleteFunc(x.MapKeys(), func(key reflect.Value) bool { return s.repeats(block(v), key.String()) })
		slices.SortFunc(keys, func(a, b reflect.Value) int { return strings.Compare(a.String(), b.String()) })
		for i, key := range keys {
			at := e.next(i, join(path, key.String()))
			e.key(key.String())
			_, _, inner := s.lookUp(key.String())
			e.value(x.MapIndex(key).Interface(), inner, at)
		}
		e.WriteByte('}')
	case reflect.Slice:
		e.WriteByte('[')
		for i := range x.Len() {
			e.value(x.Index(i).Interface(), s, e.next(i, join(path, strconv.Itoa(i))))
		}
		if last := e.Bytes()[e.Len()-1]; last >= '0' && last <= '9' {
			e.WriteByte(' ') // the parser takes "1]" for the start of a string
		}
		e.WriteByte(']')
	case reflect.Float64: // also the integers of a plan
		e.WriteString(strconv.FormatFloat(x.Float(), 'f', -1, 64))
	case reflect.String, reflect.Struct:
		e.WriteString(`"` + escapes.Replace(fmt.Sprint(v)) + `"`)
	default:
		fmt.Fprint(&e.Buffer, v)
	}
}

var escapes = strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\n", `\n`, "\r", `\r`, "\t", `\t`, "\x00", `\x00`)

// next begins the i-th value of a block or a list, and returns its path.
func (e *encoder) next(i int, path string) string {
	if i > 0 {
		e.WriteByte(',')
	}
	if e.spread {
		e.WriteByte('\n')
		e.paths = append(e.paths, path)
	}
	return path
}

func (e *encoder) key(key string) {
	for _, quote := range []string{`"`, `'`} {
		if !strings.ContainsAny(key, quote+"\n\x00") {
			e.WriteString(quote + key + quote + ":")
			return
		}
	}
	e.err = fmt.Errorf("the key %q cannot be written in a configuration", key)
}
