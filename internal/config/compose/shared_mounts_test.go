package compose

import (
	"strings"
	"testing"
)

func TestSharedMounts(t *testing.T) {
	for _, c := range []struct{ a, b, want string }{
		{"./src:/a", "./src:/b:ro", "/a /b"},
		{"./src:/a:ro", "./src:/b:ro", ""},
		{"./src:/a", "./other:/b", ""},
		{"./src:/a", "./src/public:/b:ro", "/a/public /b"},
		{".:/a:ro", "./src/public:/b", "/a/src/public /b"},
		{"./src:/a", "./src/public:/etc/nginx:ro", ""},
		{"./src:/a, /a/public", "./src/public:/b:ro", ""},
	} {
		tree := files{"compose.yaml": "services: {a: {image: a, volumes: [" + c.a + "]}, b: {image: a, volumes: [" + c.b + "]}}", "src/public/x": "1", "other/x": "1"}
		for plain, want := range map[bool]string{false: c.want, true: ""} {
			var shared []string
			for _, s := range mustLoad(t, tree, Options{Existing: func(string) Existing { return Existing{PlainFiles: plain} }}).Services {
				for _, m := range s.Spec.Container.Compose.Mounts {
					if m.Shared != "" {
						shared = append(shared, m.Target)
					}
				}
			}
			equal(t, c.a+" and "+c.b, strings.Join(shared, " "), want)
		}
	}
}
