package proxy

import (
	"context"
	"net"
	"net/http"
	"net/http/httputil"
	"sync"
	"time"

	"kontiki/internal/base/halfopen"
)

const (
	dialTimeout     = 2 * time.Second
	idleConnTimeout = 30 * time.Second
)

// newHTTP1Transport returns a transport with the given response header timeout; with 0, the caller must enforce its own
// timeout.
func newHTTP1Transport(headerTimeout time.Duration) *http.Transport {
	dialer := &net.Dialer{Timeout: dialTimeout}
	dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := dialer.DialContext(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		return halfopen.Conn(conn), nil
	}
	return &http.Transport{DialContext: dial, DisableCompression: true, MaxIdleConns: 512, MaxIdleConnsPerHost: 64,
		ExpectContinueTimeout: time.Second, IdleConnTimeout: idleConnTimeout, ResponseHeaderTimeout: headerTimeout}
}

func newH2CTransport() *http.Transport {
	return &http.Transport{DialContext: (&net.Dialer{Timeout: dialTimeout}).DialContext, DisableCompression: true,
		IdleConnTimeout: idleConnTimeout, Protocols: OnlyH2C()}
}

// OnlyH2C returns the protocol set that has only cleartext HTTP/2.
func OnlyH2C() *http.Protocols {
	p := new(http.Protocols)
	p.SetUnencryptedHTTP2(true)
	return p
}

// Buffers is the buffer pool for all proxied responses.
var Buffers httputil.BufferPool = &bufferPool{}

// bufferPool is a pool of 32 KiB buffers.
type bufferPool struct{ pool sync.Pool }

func (p *bufferPool) Get() []byte {
	if b, ok := p.pool.Get().(*[]byte); ok {
		return *b
	}
	return make([]byte, 32<<10)
}

func (p *bufferPool) Put(b []byte) { p.pool.Put(&b) }
