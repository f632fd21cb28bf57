// Command kontiki contains the node, the client, the static site server and the demo in one binary.
package main

import (
	"os"

	"kontiki/cmd"
)

func main() { os.Exit(cmd.Main()) }
