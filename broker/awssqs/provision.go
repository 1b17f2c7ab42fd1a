package awssqs

// This file writes the Terraform that holdfast provision prints: an IAM policy for each role, and the queues that the
// driver would otherwise create itself (for parked messages, held messages, and the receipts of replays).

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/aws/aws-sdk-go-v2/service/sns"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/hcl"
	"github.com/holdfast-mq/holdfast/internal/driver/renewal"
)

// Provision implements [broker.Provisioner]. It reads the KMS key, the size limit and the redrive policy of each queue,
// so these queues must exist. A queue may also be the ARN of a function, a topic or a bus to which replays go.
func (b *Broker) Provision(ctx context.Context, needs []broker.Needs) (broker.Script, error) {
	f := &terraformFile{broker: b, blocks: map[string]string{}, policies: map[broker.Role]*policy{}}
	for _, n := range needs {
		if err := f.add(ctx, n); err != nil {
			return broker.Script{}, err
		}
	}
	text := "# Written by holdfast provision, for the region " + hcl.Quote(b.client.api.Options().Region) + ".\n"
	for _, key := range slices.Sorted(maps.Keys(f.blocks)) {
		text += "\n" + f.blocks[key]
	}
	for _, role := range slices.Sorted(maps.Keys(f.policies)) {
		text += f.policies[role].terraform()
	}
	return broker.Script{Format: "terraform", Text: text}, nil
}

// oldProviderMaxSize is the largest max_message_size before version 6.8 of the provider.
const oldProviderMaxSize = 256 << 10

// providerNote asks for a newer provider. It is only a comment, because the user's module may already have the one
// required_providers block that Terraform allows.
const providerNote = `# This needs version 6.8 or later of the provider hashicorp/aws, for a max_message_size above 262144.
# With an older one, write 262144, unless the source queue takes larger messages.
`

// terraformFile collects the output.
type terraformFile struct {
	broker   *Broker
	blocks   map[string]string // Terraform text, written in key order; comments come first, by a "#" in the key
	policies map[broker.Role]*policy
}

// policy is the IAM policy of one of Holdfast's roles.
type policy struct {
	name       string
	actions    map[string][]string // by the Terraform expression for a resource's ARN
	principals []string            // the IAM roles to which it is attached
}

// add adds the queues and the permissions that one role needs for one source queue.
func (f *terraformFile) add(ctx context.Context, needs broker.Needs) error {
	b := f.broker
	// Reduce a URL or an ARN to the queue's name. But keep a name such as shop/orders, which stands for shop-orders:
	// from that spelling, grantsFor knows that the role must read the tag that confirms it.
	if !hasSlash(needs.Queue) {
		needs.Queue = b.QueueName(ctx, needs.Queue)
	}
	source, err := f.readSource(ctx, &needs) // may add to needs.DeadLetters
	if err != nil {
		return err
	}
	p := f.policies[needs.Role]
	if p == nil {
		// A role has one policy for all its queues, named after the first, as in holdfast-orders-consumer. A dot, as in
		// .fifo, is not allowed in a Terraform name.
		firstQueue := cmp.Or(needs.Queue, cmp.Or(needs.DeadLetters...))
		name := cmp.Or(b.names.namespace, "holdfast") + "-" + strings.ReplaceAll(nameOf(firstQueue), ".", "-") + "-" + string(needs.Role)
		p = &policy{name: hcl.Name(name), actions: map[string][]string{}}
		f.policies[needs.Role] = p
	}
	if role := lastSegment(needs.Principal); role != "" && !slices.Contains(p.principals, role) { // the name in its ARN
		p.principals = append(p.principals, role)
	}
	for _, g := range b.grantsFor(ctx, needs) {
		template := source                                   // the attributes that a new queue takes over
		if g.queue == b.names.receiptQueue(needs.Receipts) { // it serves all sources, so it takes the settings of none
			template = nil
		}
		resource, key, err := f.resourceOf(ctx, g, template)
		if err != nil {
			return err
		}
		for _, action := range g.actions {
			on := resource
			if action == "ListRules" { // IAM cannot restrict this action to one resource
				on = `"*"`
			}
			p.actions[on] = append(p.actions[on], cmp.Or(serviceOf(g.queue), "sqs")+":"+action)
		}
		if key != "" && !strings.HasPrefix(key, "alias/aws/") { // the whole account may use the keys that AWS manages
			// The key may be given as an alias, so a data block looks up its ARN. The block is named after the queue,
			// or as sns-TOPIC, because a topic can have the name of a queue.
			name := nameOf(g.queue)
			if service := serviceOf(g.queue); service != "" {
				name = service + "-" + name
			}
			name = hcl.Name(name)
			f.blocks["data."+name] = fmt.Sprintf("data \"aws_kms_key\" %q {\n  key_id = %s\n}\n", name, hcl.Quote(key))
			p.actions["data.aws_kms_key."+name+".arn"] = []string{"kms:Decrypt", "kms:GenerateDataKey"}
		}
	}
	return nil
}

// readSource returns the attributes of the source queue, if there is one. It also adds the dead-letter queue of the
// source's redrive policy to needs, unless the role is a consumer, which never reads that.
func (f *terraformFile) readSource(ctx context.Context, needs *broker.Needs) (map[string]string, error) {
	switch {
	case needs.Queue == "":
		return nil, nil
	case serviceOf(needs.Queue) != "": // a function, a topic or a bus
		return nil, f.broker.client.checkServiceTarget(needs.Queue)
	}
	if err := f.broker.names.checkQueue(needs.Queue); err != nil {
		return nil, err
	}
	attrs, _, err := f.broker.queueAttributes(ctx, needs.Queue)
	if dead := redriveTarget(attrs[attrRedrive]); dead != "" && needs.Role != broker.RoleConsumer {
		needs.DeadLetters = append(slices.Clone(needs.DeadLetters), sibling(needs.Queue, nameOf(dead)))
	}
	return attrs, err
}

// resourceOf returns a Terraform expression for the ARN of g's queue, and its KMS key. For one of the driver's own
// queues (g.ours), it also adds a resource block, which imports the queue if it exists. source has the attributes of
// the source queue, whose KMS key and size limit the block gets, unless the queue has a key or a higher limit already.
func (f *terraformFile) resourceOf(ctx context.Context, g grant, source map[string]string) (resource, key string, err error) {
	if serviceOf(g.queue) != "" { // the ARN of a function, a topic or a bus
		key, err = f.broker.client.topicKey(ctx, g.queue)
		if errors.Is(err, broker.ErrPermission) || errors.Is(err, broker.ErrUnrouted) { // denied, or not found
			f.blocks["#"+g.queue] = "# The attributes of " + hcl.Quote(g.queue) + " could not be read. If it is encrypted, allow kms:Decrypt and kms:GenerateDataKey on its key.\n"
			err = nil
		}
		return hcl.Quote(g.queue), key, err
	}
	// err is returned only for a queue that is not the driver's. One of the driver's need not exist yet, so after any
	// error it is written as a new queue.
	attrs, url, err := f.broker.queueAttributes(ctx, g.queue)
	if isURL(f.broker.QueueName(ctx, g.queue)) { // QueueName keeps a URL for a queue in another account
		f.blocks["#"+g.queue] = "# The owner of " + hcl.Quote(g.queue) + " must create it, and allow the same actions in its policy.\n"
		if g.ours { // it may not exist yet, so derive its ARN and its key from the source's
			return hcl.Quote(sibling(source[attrARN], nameOf(g.queue))), source[attrKey], nil
		}
	}
	if !g.ours {
		return hcl.Quote(attrs[attrARN]), attrs[attrKey], err
	}
	name := hcl.Name(g.queue)
	key = cmp.Or(attrs[attrKey], source[attrKey])
	text := fmt.Sprintf("resource \"aws_sqs_queue\" %q {\n", name)
	// 25 is the length of the longest argument, so the = signs line up as terraform fmt wants.
	set := func(argument string, v any) { text += fmt.Sprintf("  %-25s = %v\n", argument, v) }
	set("name", hcl.Quote(g.queue))
	retention := parseInt(attrs[attrRetention])
	isChosen := retention > 0 && retention != sqsRetentionSeconds && f.broker.names.isCompanion(g.queue, f.broker.names.parked)
	if !isChosen { // a user may want parked messages to be deleted sooner
		retention = maxRetentionSeconds
	}
	set("message_retention_seconds", retention)
	if size := max(sizeLimitOf(attrs), sizeLimitOf(source)); size > 0 {
		set("max_message_size", size)
		if size > oldProviderMaxSize {
			f.blocks["#provider"] = providerNote
		}
	}
	if isFIFO(g.queue) {
		set("fifo_queue", true)
	}
	if key != "" {
		set("kms_master_key_id", hcl.Quote(key))
	}
	// Holdfast changes these tags at run time, so Terraform must leave them alone.
	text += fmt.Sprintf("\n  lifecycle {\n    prevent_destroy = true\n    ignore_changes  = [tags[%[1]q], tags_all[%[1]q], tags[%[2]q], tags_all[%[2]q]]\n  }\n}\n",
		tagDrained, renewal.MarkName)
	if err == nil { // the queue exists already
		text += fmt.Sprintf("\nimport {\n  to = aws_sqs_queue.%s\n  id = %s\n}\n", name, hcl.Quote(url))
	}
	f.blocks["aws_sqs_queue."+name] = text
	return "aws_sqs_queue." + name + ".arn", key, nil
}

// topicKey returns the KMS key of an encrypted SNS topic, and "" for any other target.
func (c *client) topicKey(ctx context.Context, target string) (string, error) {
	if serviceOf(target) != serviceSNS {
		return "", nil
	}
	out, err := callService(ctx, c, serviceSNS, "GetTopicAttributes", c.sns(c.attempts).GetTopicAttributes, &sns.GetTopicAttributesInput{TopicArn: &target})
	return out.Attributes[attrKey], err
}

// terraform writes one statement for each set of actions, since IAM limits the size of a policy.
func (p *policy) terraform() string {
	resources := map[string][]string{} // by their sorted actions, joined as in a Terraform list without the outer quotes
	for _, resource := range slices.Sorted(maps.Keys(p.actions)) {
		actions := strings.Join(slices.Compact(slices.Sorted(slices.Values(p.actions[resource]))), `", "`)
		resources[actions] = append(resources[actions], resource)
	}
	text := fmt.Sprintf("\ndata \"aws_iam_policy_document\" %q {\n", p.name)
	for _, actions := range slices.Sorted(maps.Keys(resources)) {
		text += fmt.Sprintf("  statement {\n    actions   = [\"%s\"]\n    resources = [%s]\n  }\n", actions, strings.Join(resources[actions], ", "))
	}
	text += fmt.Sprintf("}\n\nresource \"aws_iam_policy\" %[1]q {\n  name   = %[1]q\n  policy = data.aws_iam_policy_document.%[1]s.json\n}\n", p.name)
	for _, role := range p.principals {
		text += fmt.Sprintf("\nresource \"aws_iam_role_policy_attachment\" %q {\n  role       = %s\n  policy_arn = aws_iam_policy.%s.arn\n}\n",
			hcl.Name(p.name+"-"+role), hcl.Quote(role), p.name)
	}
	return text
}
