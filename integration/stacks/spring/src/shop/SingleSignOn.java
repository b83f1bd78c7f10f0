package shop;

import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.context.annotation.Profile;
import org.springframework.core.annotation.Order;
import org.springframework.data.redis.serializer.JacksonJsonRedisSerializer;
import org.springframework.data.redis.serializer.RedisSerializer;
import org.springframework.security.config.Customizer;
import org.springframework.security.config.annotation.web.builders.HttpSecurity;
import org.springframework.security.jackson.SecurityJacksonModules;
import org.springframework.security.web.SecurityFilterChain;
import tools.jackson.databind.json.JsonMapper;
import tools.jackson.databind.jsontype.BasicPolymorphicTypeValidator;

/**
 * The profile "sso" stores sessions as JSON, and adds a login with OpenID Connect. It requires
 * Spring Boot 4.
 */
@Configuration
@Profile("sso")
public class SingleSignOn {
    @Bean
    RedisSerializer<Object> springSessionDefaultRedisSerializer() {
        // The claims of an ID token include URLs and numbers.
        var types = BasicPolymorphicTypeValidator.builder().allowIfSubType("java.");
        var modules = SecurityJacksonModules.getModules(getClass().getClassLoader(), types);
        var mapper = JsonMapper.builder().addModules(modules).build();
        return new JacksonJsonRedisSerializer<>(mapper, Object.class);
    }

    @Bean
    @Order(0)
    SecurityFilterChain openIdConnect(HttpSecurity http) throws Exception {
        http.securityMatcher("/oauth2/**", "/login/oauth2/**");
        http.oauth2Login(Customizer.withDefaults());
        return http.build();
    }
}
