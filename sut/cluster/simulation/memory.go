package simulation

// A memory is a module's linear memory. WebAssembly cannot shrink it, so it may be larger than the
// part that the present program uses.
type memory struct {
	all   []byte // its address space
	size  uint64 // as WebAssembly sees it
	used  uint64 // by the present program
	dirty uint64 // by any program so far
	from  *image // that was loaded last
}

// Reallocate implements experimental.LinearMemory.
func (m *memory) Reallocate(size uint64) []byte {
	if !m.reserve(size) {
		return nil
	}
	m.size = size
	return m.all[:size:size]
}

// bytes is the used part.
func (m *memory) bytes() []byte { return m.all[:m.used] }

// use extends the used part with zeros.
func (m *memory) use(size uint64) {
	if size > m.used {
		clear(m.all[m.used:min(size, m.dirty)])
		m.used, m.dirty = size, max(size, m.dirty)
	}
}

const pageSize = 8 << 10

// An image is a copy of a memory. It shares unchanged pages with the image that it came from.
type image struct{ pages []*[pageSize]byte }

var zeroPage [pageSize]byte

func (im *image) size() uint64 { return uint64(len(im.pages)) * pageSize }

func (m *memory) image() *image {
	im := &image{make([]*[pageSize]byte, m.used/pageSize)}
	for i := range im.pages {
		before := &zeroPage
		if m.from != nil && i < len(m.from.pages) {
			before = m.from.pages[i]
		}
		if page := (*[pageSize]byte)(m.all[i*pageSize:]); *page == *before {
			im.pages[i] = before
		} else {
			im.pages[i] = new(*page)
		}
	}
	return im
}

// load makes m equal to im. It copies: to map the image and copy single pages when they change costs
// more, because programs change most pages.
func (m *memory) load(im *image) {
	for i, page := range im.pages {
		copy(m.all[i*pageSize:], page[:])
	}
	m.used, m.dirty, m.from = im.size(), max(im.size(), m.dirty), im
}
