package console

import "net/http"

func declareRestore(rc *requestContext) (actionResult, error) {
	if rc.isTemporary() {
		return actionResult{}, httpErrorf(http.StatusNotFound, "a temporary copy has no backup to restore")
	}
	return actionResult{Location: "audit"}, rc.scoped.Lasting().DeclareRestore(rc.ctx, rc.act())
}

func dismissRestore(rc *requestContext) (actionResult, error) {
	return actionResult{Location: "audit"}, rc.scoped.Lasting().DismissRestore(rc.ctx, rc.act())
}
