package static

import (
	"strings"
	"testing"
)

func hashedOf(names ...string) (hashed []string) {
	marks := map[string]fileMeta{}
	for _, name := range names {
		marks[name] = fileMeta{tag: "x"}
	}
	b := buildsOf(marks)
	for _, name := range names {
		if b.hashed(name) {
			hashed = append(hashed, name)
		}
	}
	return hashed
}

// These are file names that bundlers produce. Their unhashed files must not be treated as hashed.
func TestNamesOfBundlers(t *testing.T) {
	for bundler, c := range map[string]struct{ hashed, plain string }{
		"webpack": {"static/js/main.3f9a1c2b.js static/js/453.0b1d6e8a.chunk.js static/css/main.e6c13ad2.css", "index.html static/js/main.3f9a1c2b.js.LICENSE.txt asset-manifest.json"},
		"Vite":    {"assets/index-DiwrgTda.js assets/vendor-BxYz12Qk.js assets/index-CQ_w7-Pg.css assets/logo-B7h2K9xQ.svg", "index.html vite.svg"},
		"Angular": {"main-5CHNMZ6V.js polyfills-FFHMD2TL.js styles-5INURTSO.css", "index.html favicon.ico ngsw-worker.js"},
		"Next.js": {"_next/static/chunks/framework-2c79e2a64abdb08b.js _next/static/chunks/pages/index-9d1f0a7c3b5e8642.js", "_next/static/x/_buildManifest.js index.html"},
		"Hugo":    {"css/style.min.5f3c9b0e7a1d2c4f6e8b0a9d7c5e3f1b2a4d6c8e0f9b7a5d3c1e2f4b6a8d0c9e.css", "index.html css/print.css"},
		"one":     {"app.3f9a1c2b.js index-BxYz12Qk.css", "app.js style.css jquery-3.7.1.min.js index.html"},
	} {
		hashed, plain := strings.Fields(c.hashed), strings.Fields(c.plain)
		if got := hashedOf(append(hashed, plain...)...); strings.Join(got, " ") != c.hashed {
			t.Errorf("%s: hashed are\n%v, want\n%v", bundler, got, hashed)
		}
	}
}

// These are hand-written names, tested alone and together with a bundler's file.
func TestOrdinaryNamesHaveNoHash(t *testing.T) {
	ordinary := strings.Fields(`app.js main-settings.js app.calendar.css jquery-3.7.1.min.js report-20240131.js log-2024dec1.js photo-01dec2024.png
		guide-Chapter1.css demo-iPhone12.js convert-Mp4ToGif.js logo-LinkedIn.svg robot-R2D2C3PO.png chart-B2BvsB2C.svg intro-JavaScript.js
		theme-ff00aa11.css swatch-ff00aa11.png icon-1920x1080.png font-Windows8.woff2 data.12345678.js README-DOCUMENT.css deadbeef.js 3f9a1c2b.js
		user-550e8400-e29b-41d4-a716-446655440a0b.png user-550e8400-e29b-41d4-a716-4a6b5c4d0a0b.js index-BxYz12Qk.html paper-3f9a1c2b.pdf app.3f9a1c2b.json
		über-uns.css v1.2.3.js .js a-.js`)
	for _, name := range ordinary {
		if got := hashedOf(name); got != nil {
			t.Errorf("%s is taken for hashed", name)
		}
	}
	if got := hashedOf(append(ordinary, "app.3f9a1c2b.js")...); len(got) != 1 {
		t.Errorf("beside a bundler's file %v are taken for hashed", got)
	}
}
