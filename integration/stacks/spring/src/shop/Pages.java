package shop;

import com.fasterxml.jackson.annotation.JsonValue;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpSession;
import java.io.IOException;
import java.io.ObjectOutputStream;
import java.io.Serializable;
import java.net.URI;
import java.security.Principal;
import java.util.UUID;
import org.springframework.cache.annotation.CacheEvict;
import org.springframework.cache.annotation.Cacheable;
import org.springframework.session.FindByIndexNameSessionRepository;
import org.springframework.session.SessionRepository;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RestController;

/** The pages that integration/sessions/application_test.go describes, and a cached page. */
@RestController
public class Pages {
    public record Page(String user, int visits) {}

    private final SessionRepository<?> sessions;

    Pages(SessionRepository<?> sessions) {
        this.sessions = sessions;
    }

    @GetMapping("/")
    public Page show(Principal user, HttpSession session) {
        var visits = (Integer) session.getAttribute("visits");
        return new Page(user.getName(), visits == null ? 0 : visits);
    }

    @PostMapping("/visit")
    public Page visit(Principal user, HttpSession session) {
        session.setAttribute("visits", show(user, session).visits() + 1);
        return show(user, session);
    }

    /** Requires the indexed repository. */
    @PostMapping("/everywhere")
    public String logOutEverywhere(Principal user, HttpSession session) {
        session.invalidate();
        var index = (FindByIndexNameSessionRepository<?>) sessions;
        index.findByPrincipalName(user.getName()).keySet().forEach(sessions::deleteById);
        return "{}";
    }

    @GetMapping("/offer")
    @Cacheable("offers")
    public String offer() {
        return UUID.randomUUID().toString();
    }

    @PostMapping("/evict")
    @CacheEvict(cacheNames = "offers", allEntries = true)
    public void evict() {}

    @PostMapping("/slow")
    public Page slow(Principal user, HttpSession session) {
        session.setAttribute("slow", new SlowAttribute());
        return visit(user, session);
    }

    @PostMapping("/slow-renew")
    public Page slowRenew(Principal user, HttpServletRequest request) throws IOException {
        work();
        request.changeSessionId();
        return show(user, request.getSession());
    }

    static void work() throws IOException {
        URI.create(System.getenv("WORK")).toURL().openStream().close();
    }

    /**
     * Holds a request in the only window in which it can undo a logout: Spring Session serializes
     * attributes after checking that the session exists, and before writing it.
     */
    private static final class SlowAttribute implements Serializable {
        private void writeObject(ObjectOutputStream out) throws IOException {
            work();
            out.defaultWriteObject();
        }

        @JsonValue
        String toJson() throws IOException {
            work();
            return "";
        }
    }
}
