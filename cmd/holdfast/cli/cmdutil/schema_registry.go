package cmdutil

import (
	"fmt"

	"github.com/holdfast-mq/holdfast/internal/message/content"
	"github.com/holdfast-mq/holdfast/internal/message/schemaregistry"
)

// UseSchemaRegistry makes this process decode bodies with the registry that the environment names, if any.
func (e Env) UseSchemaRegistry() error {
	const variable = "HOLDFAST_SCHEMA_REGISTRY"
	fromFile, err := e.urlInFile(variable) // from HOLDFAST_SCHEMA_REGISTRY_FILE
	url := e.FlagOrEnv(fromFile, Variables{variable})
	if err != nil || url == "" {
		return err
	}
	client, err := schemaregistry.New(url)
	if err != nil {
		return fmt.Errorf("%s: %w", variable, err)
	}
	content.UseRegistry(client)
	return nil
}
