package mark

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
)

// nats-server stores a consumer's deliveries and acks without a checksum. membershipd appends one to the state file, so
// that one rename replaces both. The server, and earlier releases, ignore whatever follows the state.
//
//	state  tag(4)  crc32(4)
const consumerSumTag = "\xffsum"

// AppendConsumerSum appends the checksum to an encoded consumer state.
func AppendConsumerSum(state []byte) []byte {
	state = append(state, consumerSumTag...)
	return binary.LittleEndian.AppendUint32(state, crc32.ChecksumIEEE(state))
}

// CheckConsumerSum reports whether a consumer's state file ends with a checksum, and whether that checksum is right.
func CheckConsumerSum(file []byte) (present, right bool) {
	summed := file[:max(len(file)-crc32.Size, 0)]
	if !bytes.HasSuffix(summed, []byte(consumerSumTag)) {
		return false, false
	}
	return true, crc32.ChecksumIEEE(summed) == binary.LittleEndian.Uint32(file[len(summed):])
}
