import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.HashMap;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.BooleanSupplier;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.context.ApplicationListener;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.data.redis.connection.lettuce.LettuceConnectionFactory;
import org.springframework.data.redis.listener.RedisMessageListenerContainer;
import org.springframework.session.FindByIndexNameSessionRepository;
import org.springframework.session.Session;
import org.springframework.session.SessionRepository;
import org.springframework.session.data.redis.RedisIndexedSessionRepository;
import org.springframework.session.data.redis.RedisSessionRepository;
import org.springframework.session.data.redis.config.annotation.web.http.EnableRedisHttpSession;
import org.springframework.session.data.redis.config.annotation.web.http.EnableRedisIndexedHttpSession;
import org.springframework.session.events.AbstractSessionEvent;

/**
 * Spring Session on Lettuce, with its plain repository and the indexed one, which needs the events of keys. Each attempt
 * logs a user in, and all must still be logged in at the end. `tests/libraries.rs` describes the input and output.
 */
public class Sessions {
    /** Far longer than anything takes, because the machine may be busy. */
    static final Duration PATIENCE = Duration.ofMinutes(2);

    static final String USER = FindByIndexNameSessionRepository.PRINCIPAL_NAME_INDEX_NAME;

    /** The events that have come, each as its type and the session's id. */
    static final Set<String> events = ConcurrentHashMap.newKeySet();

    @EnableRedisHttpSession(redisNamespace = "plain")
    static class Plain {}

    @EnableRedisIndexedHttpSession
    static class Indexed implements ApplicationListener<AbstractSessionEvent> {
        @Override
        public void onApplicationEvent(AbstractSessionEvent event) {
            events.add(event.getClass().getSimpleName() + " " + event.getSessionId());
        }
    }

    /** By default, Spring does not start if its subscription takes two seconds, which it may on a busy machine. */
    static class Patient implements BeanPostProcessor {
        @Override
        public Object postProcessBeforeInitialization(Object bean, String name) {
            if (bean instanceof RedisMessageListenerContainer container) {
                container.setMaxSubscriptionRegistrationWaitingTime(PATIENCE.toMillis());
            }
            return bean;
        }
    }

    public static void main(String[] arguments) throws Exception {
        try (var first = start(Plain.class); var second = start(Indexed.class)) {
            var plain = first.getBean(RedisSessionRepository.class);
            var indexed = second.getBean(RedisIndexedSessionRepository.class);
            checkSessions(plain);
            checkSessions(indexed);
            checkEvents(indexed);
            serve(plain, indexed);
        }
    }

    static AnnotationConfigApplicationContext start(Class<?> configuration) {
        var server = LettuceConnectionFactory.createRedisConfiguration(System.getenv("REDIS_URL"));
        var context = new AnnotationConfigApplicationContext();
        context.registerBean(LettuceConnectionFactory.class, () -> new LettuceConnectionFactory(server));
        context.getBeanFactory().addBeanPostProcessor(new Patient());
        context.register(configuration);
        context.refresh();
        return context;
    }

    static void serve(RedisSessionRepository plain, RedisIndexedSessionRepository indexed) throws Exception {
        Map<String, String> plainIds = new HashMap<>(), indexedIds = new HashMap<>();
        var input = new BufferedReader(new InputStreamReader(System.in));
        for (String number; (number = input.readLine()) != null; ) {
            try {
                plainIds.put(number, logIn(plain, number));
                indexedIds.put(number, logIn(indexed, number));
                System.out.println("done " + number);
            } catch (RuntimeException error) {
                System.out.println("failed " + number + " " + error + ": " + error.getCause());
            }
        }
        var known = plainIds.keySet().stream().filter(user -> user.equals(userOf(plain, plainIds.get(user))));
        System.out.println("count " + known.count());
        var found = indexedIds.keySet().stream().filter(user -> indexed.findByPrincipalName(user).containsKey(indexedIds.get(user)));
        System.out.println("count " + found.count());
        for (var id : indexedIds.values()) {
            waitFor("an event for each session", () -> events.contains("SessionCreatedEvent " + id));
        }
    }

    static <S extends Session> void checkSessions(SessionRepository<S> sessions) {
        var oldId = logIn(sessions, "ada");
        var session = sessions.findById(oldId);
        var newId = session.changeSessionId();
        sessions.save(session);
        expect(userOf(sessions, oldId), null, "the user of the old id");
        expect(userOf(sessions, newId), "ada", "the user of the new id");
        sessions.deleteById(newId);
        expect(userOf(sessions, newId), null, "the user of a deleted session");
    }

    static void checkEvents(RedisIndexedSessionRepository sessions) throws InterruptedException {
        var deleted = logIn(sessions, "bob");
        sessions.deleteById(deleted);
        waitFor("the event of a deleted session", () -> events.contains("SessionDeletedEvent " + deleted));
        var brief = sessions.findById(logIn(sessions, "eve"));
        brief.setMaxInactiveInterval(Duration.ofSeconds(1));
        sessions.save(brief);
        waitFor("the event of an expired session", () -> events.contains("SessionExpiredEvent " + brief.getId()));
        expect(sessions.findByPrincipalName("eve"), Map.of(), "the sessions of a user after they expired");
    }

    static <S extends Session> String logIn(SessionRepository<S> sessions, String user) {
        var session = sessions.createSession();
        session.setAttribute(USER, user);
        sessions.save(session);
        return session.getId();
    }

    static String userOf(SessionRepository<?> sessions, String id) {
        Session session = sessions.findById(id);
        return session == null ? null : session.getAttribute(USER);
    }

    static void expect(Object found, Object expected, String what) {
        if (!Objects.equals(found, expected)) {
            throw new AssertionError(what + ": " + found + " instead of " + expected);
        }
    }

    static void waitFor(String what, BooleanSupplier condition) throws InterruptedException {
        var start = System.nanoTime();
        while (!condition.getAsBoolean()) {
            if (System.nanoTime() - start > PATIENCE.toNanos()) {
                throw new AssertionError("waited without success for: " + what);
            }
            Thread.sleep(50);
        }
    }
}
