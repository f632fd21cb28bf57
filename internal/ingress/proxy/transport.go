package proxy

import (
	"context"
	"net"
	"net/http"
	"sync"
	"time"

	"kontiki/internal/base/halfopen"
)

const idleConnTimeout = 30 * time.Second

// upstreamKey is the context key of a request's Upstream.
type upstreamKey struct{}

func dialUpstream(ctx context.Context, _, _ string) (net.Conn, error) {
	return ctx.Value(upstreamKey{}).(*Upstream).Dial(ctx)
}

func newHTTP1Transport() *http.Transport {
	dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := dialUpstream(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		return halfopen.Conn(conn), nil
	}
	return &http.Transport{DialContext: dial, DisableCompression: true, MaxIdleConns: 512, MaxIdleConnsPerHost: 64,
		ExpectContinueTimeout: time.Second, IdleConnTimeout: idleConnTimeout, MaxResponseHeaderBytes: maxResponseHeader}
}

func newH2CTransport() *http.Transport {
	return &http.Transport{DialContext: dialUpstream, DisableCompression: true, IdleConnTimeout: idleConnTimeout, Protocols: OnlyH2C()}
}

// OnlyH2C returns the protocol set that has only cleartext HTTP/2.
func OnlyH2C() *http.Protocols {
	p := new(http.Protocols)
	p.SetUnencryptedHTTP2(true)
	return p
}

const bufferSize = 32 << 10

// buffers is the buffer pool for all proxied messages.
var buffers = &bufferPool{}

// bufferPool implements httputil.BufferPool.
type bufferPool struct{ pool sync.Pool }

func (p *bufferPool) Get() []byte {
	if b, ok := p.pool.Get().(*[bufferSize]byte); ok {
		return b[:]
	}
	return make([]byte, bufferSize)
}

func (p *bufferPool) Put(b []byte) { p.pool.Put((*[bufferSize]byte)(b)) }
