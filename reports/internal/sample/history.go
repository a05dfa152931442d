package sample

import (
	"bytes"
	"encoding/json"
	"fmt"

	"github.com/klauspost/compress/zstd"

	"github.com/unibus/unibus/reports/history"
)

// Pack compresses a record.
func Pack(record []byte) []byte {
	zw, err := zstd.NewWriter(nil)
	if err != nil {
		return nil
	}
	return zw.EncodeAll(record, nil)
}

// EncodeHistory writes h in the form of a record.
func EncodeHistory(h *history.History) ([]byte, error) {
	var b bytes.Buffer
	fmt.Fprintf(&b, "{\"format\":%q,\"start\":\"2026-01-02T03:04:05Z\"}\n", history.Format)
	var err error
	line := func(t string, v any) {
		j, e := json.Marshal(v)
		if e != nil {
			err = e
		}
		fmt.Fprintf(&b, "[%q,%s]\n", t, j)
	}
	each(h.Ops, "op", line)
	each(h.Items, "item", line)
	each(h.Drains, "drain", line)
	each(h.Deliveries, "delivery", line)
	each(h.Health, "health", line)
	each(h.Replicas, "replica", line)
	each(h.Conns, "conn", line)
	each(h.Traffic, "traffic", line)
	each(h.Events, "event", line)
	return b.Bytes(), err
}

func each[T any](xs []T, name string, line func(string, any)) {
	for i := range xs {
		line(name, &xs[i])
	}
}
