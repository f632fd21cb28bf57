package proxy

import (
	"net/http"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/net/http/httpguts"
)

// encodeHead appends the request line and header to b. It returns false if the fast path does not support the request.
// The fast path supports only ordinary requests whose header and body together fit in the capacity of b. Such a request
// is sent in one write, so the response cannot arrive while the request is still being sent.
func encodeHead(b []byte, r *http.Request, up *Upstream) ([]byte, bool) {
	room, target := int64(cap(b)), r.URL.RequestURI()
	if r.ContentLength < 0 || r.ContentLength > room || len(r.Trailer) > 0 || r.Header["Expect"] != nil || r.Header["Upgrade"] != nil ||
		!plainConnection(r.Header["Connection"]) || len(r.Header["User-Agent"]) > 1 || r.Method == http.MethodConnect ||
		!httpguts.ValidHeaderFieldName(r.Method) || !plainTarget(target) || !plainHost(up.Host) {
		return nil, false
	}
	b = append(append(append(append(b, r.Method...), ' '), target...), " HTTP/1.1\r\n"...)
	b = appendField(b, "Host", up.Host)
	for name, values := range r.Header {
		if isHopByHop(name) || name == "Host" || name == "Content-Length" || name == "Forwarded" ||
			slices.ContainsFunc(up.Header, func(f Field) bool { return f.Name == name }) {
			continue
		}
		for _, value := range values {
			if !httpguts.ValidHeaderFieldName(name) || !httpguts.ValidHeaderFieldValue(value) {
				return nil, false
			}
			if value != "" || name != "User-Agent" {
				b = appendField(b, name, value)
			}
		}
	}
	for _, f := range up.Header {
		if !httpguts.ValidHeaderFieldValue(f.Value) {
			return nil, false
		}
		if f.Value != "" {
			b = appendField(b, f.Name, f.Value)
		}
	}
	if httpguts.HeaderValuesContainsToken(r.Header["Te"], "trailers") {
		b = appendField(b, "Te", "trailers")
	}
	if r.ContentLength > 0 || r.Method == http.MethodPost || r.Method == http.MethodPut || r.Method == http.MethodPatch {
		b = append(strconv.AppendInt(append(b, "Content-Length: "...), r.ContentLength, 10), "\r\n"...)
	}
	b = append(b, "\r\n"...)
	return b, int64(len(b))+r.ContentLength <= room
}

func appendField(b []byte, name, value string) []byte {
	return append(append(append(append(b, name...), ": "...), value...), "\r\n"...)
}

// plainConnection reports whether a Connection header names no other header.
func plainConnection(values []string) bool {
	return len(values) == 0 || len(values) == 1 && (strings.EqualFold(values[0], "keep-alive") || strings.EqualFold(values[0], "close"))
}

// plainTarget reports whether a request target is a path without spaces or control characters.
func plainTarget(target string) bool {
	for _, c := range []byte(target) {
		if c <= ' ' || c == 0x7f {
			return false
		}
	}
	return strings.HasPrefix(target, "/")
}

// plainHost reports whether a Host header can be sent unchanged, which excludes IPv6 addresses with a zone.
func plainHost(host string) bool {
	return host != "" && httpguts.ValidHostHeader(host) && !strings.Contains(host, "%")
}

// isHopByHop reports whether a header applies to one connection only. The list is that of httputil.ReverseProxy.
func isHopByHop(name string) bool {
	switch name {
	case "Connection", "Proxy-Connection", "Keep-Alive", "Proxy-Authenticate", "Proxy-Authorization", "Te", "Trailer", "Transfer-Encoding", "Upgrade":
		return true
	}
	return false
}
