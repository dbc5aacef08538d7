// SPDX-License-Identifier: Apache-2.0

package console

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"embed"
	"fmt"
	"net/http"
	"path"
	"strings"
	"time"
)

// assets is the output of `./task web`.
//
//go:embed dist
var assets embed.FS

// mediaTypes replaces the system's table, which on Windows may call scripts plain text.
var mediaTypes = map[string]string{
	".css":   "text/css; charset=utf-8",
	".html":  "text/html; charset=utf-8",
	".js":    "text/javascript; charset=utf-8",
	".svg":   "image/svg+xml",
	".txt":   "text/plain; charset=utf-8",
	".woff2": "font/woff2",
}

func serveAsset(w http.ResponseWriter, r *http.Request) {
	_, name, _ := strings.Cut(r.URL.Path, prefix)
	name = cmp.Or(name, "index.html")
	content, err := assets.ReadFile("dist/" + name)
	if err != nil {
		noSuchPath(w, r)
		return
	}
	h := w.Header()
	h.Set("Content-Type", mediaTypes[path.Ext(name)])
	h.Set("Cache-Control", "no-cache") // names stay the same across releases
	h.Set("ETag", fmt.Sprintf(`"%x"`, sha256.Sum256(content)))
	http.ServeContent(w, r, name, time.Time{}, bytes.NewReader(content))
}
