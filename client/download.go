package client

import (
	"bufio"
	"context"
	"crypto/rand"
	"io"
	"net/http"

	"kontiki/api"
)

// download is like roundTrip for a file of unknown length. Its body fails unless the node has sent the complete file. The connection
// alone does not tell: a proxy that uses HTTP/1.0 to reach the node takes any end of the connection for the end of the file.
func (c *Client) download(ctx context.Context, k call) (*response, error) {
	end := rand.Text()
	if k.header == nil {
		k.header = http.Header{}
	}
	k.header.Set(api.HeaderEnd, end)
	a, err := c.roundTrip(ctx, k)
	if err == nil && a.header.Get(api.HeaderEnd) == end { // earlier versions append nothing
		a.body = terminated{bufio.NewReaderSize(a.body, 64<<10), end}
	}
	return a, err
}

// terminated reads what precedes end, which must be the last bytes of the stream.
type terminated struct {
	from *bufio.Reader
	end  string
}

func (t terminated) Read(p []byte) (int, error) {
	rest, err := t.from.Peek(len(t.end) + 1)
	switch {
	case err == nil:
		return t.from.Read(p[:min(len(p), t.from.Buffered()-len(t.end))])
	case err == io.EOF && string(rest) != t.end:
		return 0, io.ErrUnexpectedEOF
	}
	return 0, err
}
