package spelling

import (
	"cmp"
	"fmt"
	"regexp"
	"time"
)

var timestamp = regexp.MustCompile(`^(\d{4}-\d\d?-\d\d?)` +
	`(?:(?:[Tt]| +)(\d\d?:\d\d?)(:\d\d?(?:[.,]\d+)?)?` +
	` *(?:[Zz]|UTC|([-+](?:[01]\d|2[0-3]))(?::?([0-5]\d))?)?)?$`)

// ParseTime parses an RFC 3339 time. It also accepts a space in place of the T, and the seconds or the whole time of
// day may be omitted. A time without a zone is in UTC, as in YAML.
func ParseTime(text string) (time.Time, error) {
	if m := timestamp.FindStringSubmatch(text); m != nil {
		day, clock := m[1], cmp.Or(m[2], "0:0")+cmp.Or(m[3], ":0")
		zone := cmp.Or(m[4], "+00") + cmp.Or(m[5], "00")
		if t, err := time.ParseInLocation("2006-1-2 15:4:5-0700", day+" "+clock+zone, time.UTC); err == nil {
			return t, nil
		}
	}
	return time.Time{}, fmt.Errorf("%q is not a time: write 2030-01-31T18:00:00Z or 2030-01-31 19:00:00+01:00", text)
}
