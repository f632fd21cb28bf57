package docker

import "testing"

func TestAFileThatIsMissingLeadsToItsInstruction(t *testing.T) {
	o := &buildOutput{lines: map[string]string{"[1/3] COPY app /": "Dockerfile:2: ", "[2/3] COPY ./missing /": "Dockerfile:3: ",
		"[3/3] COPY twice /a": "Dockerfile:4: ", "[4/4] COPY twice /b": "Dockerfile:5: "}}
	for file, want := range map[string]string{"app": "Dockerfile:2: ", "missing": "Dockerfile:3: ", "twice": "", "else": ""} {
		if got := o.placeOfFile(file); got != want {
			t.Errorf("%s: %q, want %q", file, got, want)
		}
	}
}
