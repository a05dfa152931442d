package api

import (
	"encoding/json"
	"iter"
	"strings"

	"github.com/unibus/unibus/sut/membershipd/control"
)

// maxPageBytes limits the encoded size of a page. A response above the 1 MiB payload limit would never reach the
// client.
const maxPageBytes = 512 << 10

// parsePageRequest decodes and validates a PageRequest, and applies the default limit.
func parsePageRequest(data []byte) (control.PageRequest, error) {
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

func checkLimit(limit, maxLimit int) error {
	if limit < 0 || limit > maxLimit {
		return control.Errorf(control.Invalid, "the limit is %d: want 0 to %d", limit, maxLimit)
	}
	return nil
}

// paginate returns the requested page of a sequence that is sorted by name. If more items follow, next is the name of
// the page's last item. A page always has room for one item, however large.
func paginate[T any](all iter.Seq[T], name func(T) string, req control.PageRequest) (part []T, next string) {
	part = []T{}
	size := 0
	for v := range all {
		if n := name(v); n <= req.After || !strings.HasPrefix(n, req.Prefix) {
			continue
		}
		body, err := json.Marshal(v)
		size += len(body)
		tooLarge := err == nil && len(part) > 0 && size > maxPageBytes
		if tooLarge || len(part) == req.Limit {
			return part, name(part[len(part)-1])
		}
		part = append(part, v)
	}
	return part, ""
}
