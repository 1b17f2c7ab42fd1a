import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;

/** Dead-letters each message of T1/g1 unless it was replayed, and ends with its input. */
public class PushConsumer {
    public static void main(String[] args) throws Exception {
        var consumer = new DefaultMQPushConsumer("g1");
        consumer.setNamesrvAddr(args[0]);
        consumer.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
        consumer.setMaxReconsumeTimes(0);
        consumer.subscribe("T1", "*");
        consumer.registerMessageListener((MessageListenerConcurrently) (messages, context) -> {
            if (messages.get(0).getUserProperty("x-holdfast-replay-id") == null) {
                return ConsumeConcurrentlyStatus.RECONSUME_LATER;
            }
            System.out.println("processed " + new String(messages.get(0).getBody()));
            return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
        });
        consumer.start();
        System.in.read();
        consumer.shutdown();
        System.exit(0);
    }
}
