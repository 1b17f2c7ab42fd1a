package console

import (
	"compress/gzip"
	"io/fs"
	"net/http"
	"path"
	"slices"
	"strings"
	"sync"
)

// assetVersion is part of the assets' URLs, so that browsers may keep them for ever.
var assetVersion = sync.OnceValue(func() string {
	var all []byte
	names, _ := fs.Glob(files, "assets/*") // the pattern is valid
	for _, name := range names {
		content, _ := files.ReadFile(name) // it is embedded
		all = append(all, content...)
	}
	return digest(string(all))[:8]
})

var assetTypes = map[string]string{
	".css": "text/css; charset=utf-8",
	".js":  "text/javascript; charset=utf-8",
	".svg": "image/svg+xml",
}

// serveAsset sends an embedded file. The browser may cache it only if the parameter "v" has the current [assetVersion].
func serveAsset(rc *requestContext) (rawResponse, error) {
	name := path.Join("assets", path.Base(rc.r.PathValue("file")))
	content, err := files.ReadFile(name)
	if err != nil {
		return nil, httpErrorf(http.StatusNotFound, "there is no such file")
	}
	return func() error {
		rc.w.Header().Set("Content-Type", assetTypes[path.Ext(name)])
		if rc.params.text("v") == assetVersion() {
			rc.w.Header().Set("Cache-Control", "max-age=31536000, immutable")
		}
		writeCompressed(rc.w, rc.r, content)
		return nil
	}, nil
}

// writeCompressed uses gzip if the client accepts it. Do not use it for pages: the size of a compressed page could
// reveal the secrets in it. It ignores errors, which mean that the client has left.
func writeCompressed(w http.ResponseWriter, r *http.Request, content []byte) {
	w.Header().Add("Vary", "Accept-Encoding")
	accepted := strings.Split(strings.ReplaceAll(r.Header.Get("Accept-Encoding"), " ", ""), ",")
	if !slices.Contains(accepted, "gzip") {
		_, _ = w.Write(content)
		return
	}
	w.Header().Set("Content-Encoding", "gzip")
	compressed := gzip.NewWriter(w)
	_, _ = compressed.Write(content)
	_ = compressed.Close()
}
