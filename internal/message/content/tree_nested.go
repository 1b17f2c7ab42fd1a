package content

import "strings"

// minDocumentFragment keeps chance bytes in Base64 from being parsed.
const minDocumentFragment = 16

// AtAnyDepth visits the values whose path ends with path, as order.customer.id ends with customer.id. It also looks into
// the JSON and XML that the strings of v have, plainly or in Base64, and makes those a part of v. It may visit a value
// twice. v may be nil. The error is [ErrNotOpened] or nil.
func (v *Value) AtAnyDepth(path string, visit func(*Value)) error {
	opener := base64Opener{bytesLeft: maxDecodedBytes}
	opener.openDocuments(v, maxEnvelopes)
	path = "." + path
	beginsWithIndex := leadingIndexPattern.MatchString(path)
	v.Walk(func(parent *Value) {
		if parent.Kind == Object || parent.Kind == List && beginsWithIndex {
			parent.at(path, visit)
		}
		// The path may also begin within a name such as order.customer.
		for _, name, more := strings.Cut(parent.Name, "."); more; _, name, more = strings.Cut(name, ".") {
			if rest, ok := cutExactName(path, name); ok {
				parent.at(rest, visit)
			}
		}
	})
	return opener.err
}

// openDocuments turns each string that has documents into the list of those, so that a path leads into them.
func (o *base64Opener) openDocuments(v *Value, layersLeft int) {
	if v == nil {
		return
	}
	for _, child := range v.Children {
		o.openDocuments(child, layersLeft)
	}
	switch {
	case v.Kind == String || v.Kind == Untyped:
		if documents := o.documentsIn(v.Text, layersLeft); documents != nil {
			v.Kind, v.Children = List, documents
		}
	case v.Own != nil && v.Own.Encoded == "": // an XML element with attributes; [Body.OpenedTree] has opened the others
		v.Children = append(v.Children, o.documentsIn(v.Own.Text, layersLeft)...)
	}
}

// documentsIn returns the trees of the documents in a text, with their own strings opened.
func (o *base64Opener) documentsIn(text string, layersLeft int) (documents []*Value) {
	if tree, isAllOfText := firstDocument(text); tree != nil {
		if layersLeft == 0 {
			o.err = ErrNotOpened
			return nil
		}
		o.openDocuments(tree, layersLeft-1)
		if documents = append(documents, tree); isAllOfText {
			return documents
		}
	}
	for _, inner := range o.readRuns(text, minDocumentFragment, layersLeft) {
		documents = append(documents, o.documentsIn(inner.Text, layersLeft-1)...)
	}
	return documents
}

// firstDocument returns the tree of a text that is JSON or XML, or else of the first JSON object in it. It may be nil.
func firstDocument(text string) (tree *Value, isAllOfText bool) {
	if text = strings.TrimSpace(text); strings.HasPrefix(text, "[") || strings.HasPrefix(text, "<") {
		if tree, err := (Body{Text: []byte(text)}).Tree(); tree != nil && err == nil {
			return tree, true
		}
	}
	start := strings.IndexByte(text, '{')
	if start < 0 {
		return nil, false
	}
	tree, err := parseFirstJSON([]byte(text[start:]))
	return tree, start == 0 && err == nil
}
