package rules

import "testing"

func TestARuleRemovesHeadersBeforeItSetsThem(t *testing.T) {
	site := ReadSite(Files{HeadersFile: `
/index.html
  Cache-Control: max-age=60
  Content-Security-Policy: default-src *
/*
  ! Cache-Control
  Cache-Control: no-store
  Content-Security-Policy: default-src 'self'
  ! Content-Security-Policy`}, version2)
	h := get(t, site, "/index.html").Header()
	if h.Get("Cache-Control") != "no-store" || h.Get("Content-Security-Policy") != "default-src 'self'" {
		t.Errorf("headers %q", h)
	}
}
