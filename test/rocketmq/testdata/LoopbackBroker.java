import java.io.IOException;
import java.lang.reflect.Field;
import java.net.InetSocketAddress;
import org.apache.rocketmq.broker.BrokerController;
import org.apache.rocketmq.broker.BrokerStartup;
import org.apache.rocketmq.store.DefaultMessageStore;
import org.apache.rocketmq.store.ha.DefaultHAService;

// Starts a broker whose port for replicas is on loopback too. That one ignores bindAddress, and has no setting of its own.
public class LoopbackBroker {
    public static void main(String[] args) {
        BrokerController broker = BrokerStartup.createBrokerController(args);
        set(DefaultMessageStore.class, "haService", broker.getMessageStore(), new LoopbackReplication());
        BrokerStartup.start(broker);
    }

    static class LoopbackReplication extends DefaultHAService {
        @Override
        public void init(DefaultMessageStore store) throws IOException {
            super.init(store);
            InetSocketAddress address = new InetSocketAddress("127.0.0.1", store.getMessageStoreConfig().getHaListenPort());
            set(AcceptSocketService.class, "socketAddressListen", acceptSocketService, address);
        }
    }

    static void set(Class<?> type, String name, Object owner, Object value) {
        try {
            Field field = type.getDeclaredField(name);
            field.setAccessible(true);
            field.set(owner, value);
        } catch (ReflectiveOperationException e) {
            throw new IllegalStateException(e);
        }
    }
}
