package api

import (
	"encoding/json"
	"iter"
	"strings"

	"github.com/unibus/unibus/sut/membershipd/control"
)

// pageBytes ends a page. An answer of more than 1 MiB would never reach the client.
const pageBytes = 512 << 10

func page(data []byte) (control.PageRequest, error) {
	var req control.PageRequest
	if err := decode(data, &req); err != nil {
		return req, err
	}
	if err := checkLimit(req.Limit, control.MaxListPage); err != nil {
		return req, err
	}
	if req.Limit == 0 {
		req.Limit = control.MaxListPage
	}
	return req, nil
}

func checkLimit(limit, most int) error {
	if limit < 0 || limit > most {
		return control.Errorf(control.Invalid, "the limit is %d: want 0 to %d", limit, most)
	}
	return nil
}

// paginate returns a page of a list that is sorted by name.
func paginate[T any](all iter.Seq[T], name func(T) string, req control.PageRequest) (part []T, next string) {
	part = []T{}
	size := 0
	for v := range all {
		if n := name(v); n <= req.After || !strings.HasPrefix(n, req.Prefix) {
			continue
		}
		body, err := json.Marshal(v)
		if size += len(body); err == nil && len(part) > 0 && size > pageBytes || len(part) == req.Limit {
			return part, name(part[len(part)-1])
		}
		part = append(part, v)
	}
	return part, ""
}
