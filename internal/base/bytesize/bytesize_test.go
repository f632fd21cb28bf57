package bytesize

import "testing"

func TestFormat(t *testing.T) {
	for n, want := range map[int64]string{0: "0 B", 1023: "1023 B", 1024: "1.0 KiB", 1536: "1.5 KiB", 5 << 20: "5.0 MiB", 3 << 30: "3.0 GiB", 2 << 40: "2.0 TiB"} {
		if got := Format(n); got != want {
			t.Errorf("Format(%d) is %s, want %s", n, got, want)
		}
	}
}

func TestCompact(t *testing.T) {
	for n, want := range map[float64]string{0: "0 B", 1023.7: "1 KiB", 1536: "1.5 KiB", 9.96 * 1024: "10 KiB", 249 << 20: "249 MiB", 5 << 50: "5120 TiB"} {
		if number, unit := Compact(n); number+" "+unit != want {
			t.Errorf("Compact(%v) is %s %s, want %s", n, number, unit, want)
		}
	}
}
