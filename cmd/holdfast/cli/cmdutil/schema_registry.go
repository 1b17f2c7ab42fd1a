package cmdutil

import (
	"errors"
	"fmt"

	"github.com/holdfast-mq/holdfast/internal/message/content"
	"github.com/holdfast-mq/holdfast/internal/message/schemaregistry"
)

// LoadSchemas adds the schema files and the registry that the environment names to r.Formats.
func (r *Runtime) LoadSchemas() (err error) {
	r.Formats, err = content.WithSchemaFiles(r.Formats, r.Getenv("HOLDFAST_SCHEMAS"))
	return errors.Join(err, r.addSchemaRegistry())
}

func (r *Runtime) addSchemaRegistry() error {
	const variable = "HOLDFAST_SCHEMA_REGISTRY"
	fromFile, err := r.urlInFile(variable) // from HOLDFAST_SCHEMA_REGISTRY_FILE
	url := r.FlagOrEnv(fromFile, Variables{variable})
	if err != nil || url == "" {
		return err
	}
	client, err := schemaregistry.New(url)
	if err != nil {
		return fmt.Errorf("%s: %w", variable, err)
	}
	r.Formats = content.WithRegistry(r.Formats, client)
	return nil
}
